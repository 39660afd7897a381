/**
 * Prints how long the page takes to open Overview with an empty cache, and to draw a run of 10,000 steps.
 * `cargo xtask bench dashboard` measures how long a large node takes for their answers.
 */
import { launch, Tab } from '../tests/browser';
import { Cluster } from '../tests/cluster';
import { fakeLongRun, LONG_RUN } from '../tests/sagas';

const ROUNDS = 5;

const [browser, cluster] = await Promise.all([launch(), Cluster.start()]);
try {
  const times = { overview: [] as number[], longRun: [] as number[] };
  for (let round = 0; round < ROUNDS; round++) {
    const tab = await Tab.open(browser, cluster, '#/overview', {});
    const now = (): Promise<number> => tab.page.evaluate<number>('performance.now()');
    await tab.settle();
    times.overview.push(await now());

    await fakeLongRun(cluster, tab.page);
    const began = await now();
    await tab.page.evaluate(`location.hash = '${LONG_RUN}'`);
    await tab.page.getByText('step-9999').first().waitFor();
    times.longRun.push((await now()) - began);
    await tab.page.context().close();
  }
  for (const [name, all] of Object.entries(times)) {
    const sorted = all.map(Math.round).sort((one, other) => one - other);
    console.log(`${name}: ${sorted[ROUNDS >> 1]} ms (${sorted.join(', ')})`);
  }
} finally {
  await Promise.all([browser.close(), cluster.stop()]);
}
