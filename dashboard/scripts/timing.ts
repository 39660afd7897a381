/**
 * Prints how long the page takes to open Overview with an empty cache, and to draw a run of 10,000 steps.
 */
import { launch, Tab } from '../tests/browser';
import { Cluster } from '../tests/cluster';
import { fakeLongRun, LONG_RUN } from '../tests/sagas';

const ROUNDS = 5;

/** Runs in the page, from the arrival of the answer to the frame after it: the driver's own waits are longer. */
const DRAW_LONG_RUN = `(async () => {
  const frame = () => new Promise(requestAnimationFrame);
  location.hash = '${LONG_RUN}';
  while (!document.body.textContent.includes('step-9999')) await frame();
  await frame();
  const answer = performance.getEntriesByType('resource').find((it) => it.name.includes('/long/'));
  return performance.now() - answer.responseEnd;
})()`;

const [browser, cluster] = await Promise.all([launch(), Cluster.start()]);
try {
  const times = { overview: [] as number[], longRun: [] as number[] };
  for (let round = 0; round < ROUNDS; round++) {
    const tab = await Tab.open(browser, cluster, '#/overview', {});
    await tab.settle();
    times.overview.push(await tab.page.evaluate<number>('performance.now()'));

    await fakeLongRun(cluster, tab.page);
    times.longRun.push(await tab.page.evaluate<number>(DRAW_LONG_RUN));
    await tab.page.context().close();
  }
  for (const [name, all] of Object.entries(times)) {
    const sorted = all.map(Math.round).sort((one, other) => one - other);
    console.log(`${name}: ${sorted[ROUNDS >> 1]} ms (${sorted.join(', ')})`);
  }
} finally {
  await Promise.all([browser.close(), cluster.stop()]);
}
