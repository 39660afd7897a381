import assert from 'node:assert/strict';
import type { Schemas } from '../src/lib/view';
import { flow, until } from './harness';

flow('a finding has its cause and leads to its remedy', async ({ open }) => {
  const page = await open('#/overview');
  await page.getByRole('heading', { name: /The cluster serves, but/ }).waitFor();
  const rows = page.getByRole('list', { name: 'What is wrong' }).getByRole('listitem');
  await rows
    .filter({ hasText: 'confirmations' })
    .getByText(/one cause: .*closed\.example/)
    .waitFor();
  const stuck = rows.filter({ hasText: /of order\.place (is|are) stuck/ });
  assert.match(await stuck.innerText(), /refund.*since \d/s);
  await stuck.getByRole('link').click();
  await page.waitForURL(/#\/sagas\?state=stuck$/);
});

flow(
  'a route that fails is named with its release, above the requests',
  async ({ open, check }) => {
    const page = await open('#/overview');
    await page.route('**/cluster/nodes*', async (route) => {
      const nodes = (await (await route.fetch()).json()) as Schemas['CatgaNodes'];
      nodes.findings.unshift({
        code: 'requests-failing',
        node: 'node3',
        parameters: { route: 'GET /orders/{id}', error: 'internal', release: '1.1' },
        blocking: false,
        sinceMs: nodes.nowMs,
      });
      await route.fulfill({ json: nodes });
    });
    await page.getByRole('heading', { name: 'Server errors' }).waitFor();
    if (process.platform === 'linux')
      await page.getByRole('row', { name: /node1.*\d%.*\d MB/ }).waitFor();
    const hasText = 'GET /orders/{id} fails with internal on node3 since the release 1.1';
    await page.route('**/cluster/slow?message=*', (route) => {
      const message = new URL(route.request().url()).searchParams.get('message');
      const failure = { message, atMs: Date.now(), durationMs: 1, fault: 'internal', stages: [] };
      const locked = { ...failure, error: 'order 7 is locked', cause: 'order # is locked' };
      const failed = [
        { ...locked, node: 'node1', count: 30 },
        { ...locked, node: 'node3', count: 12 },
        { ...failure, node: 'node3', count: 1, error: 'no index', cause: 'no index' },
      ];
      const isAsked = message === 'GET /orders/{id}';
      return route.fulfill({ json: { slow: [], failed: isAsked ? failed : [], missing: [] } });
    });
    await page.getByRole('listitem').filter({ hasText }).getByRole('link').click();
    await page
      .getByRole('heading', { name: '43 requests to GET /orders/{id} have failed' })
      .waitFor();
    await page.getByRole('row', { name: /order 7 is locked 42 node1 and node3/ }).waitFor();
    await page.getByRole('row', { name: /no index 1 node3/ }).waitFor();
    await check(page);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  },
);

flow('what arrives behind a dialog shows when it closes', async ({ open }) => {
  const page = await open('#/deliveries');
  await page
    .getByRole('button', { name: /^Retry all/ })
    .first()
    .click();
  let polls = 0;
  await page.route('**/cluster/nodes*', async (route) => {
    // No later answer may correct the page.
    if (polls++) return;
    const nodes = (await (await route.fetch()).json()) as Schemas['CatgaNodes'];
    for (const { report } of nodes.nodes) if (report) report.readers = [];
    nodes.findings.push({
      code: 'delivery-failing',
      node: 'node3',
      parameters: { subscriber: 'confirmations' },
      message: 'the provider is down',
      blocking: false,
      sinceMs: nodes.nowMs,
    });
    await route.fulfill({ json: { ...nodes, state: 'no-quorum' } });
  });
  await until(() => Promise.resolve(polls > 1));
  await page.keyboard.press('Escape');
  await page.evaluate(() => void (location.hash = '#/overview'));
  await page.getByRole('heading', { name: /it has no quorum/ }).waitFor();
  await page.getByText('It is unknown which readers exist').waitFor();

  await page.goBack();
  const row = page.getByRole('row', { name: /confirmations.*failing on node3.*provider is down/ });
  await row.getByRole('link', { name: 'Open at node3' }).waitFor();
  await page.close();
});

flow('a member that hangs is named, and has no numbers', async ({ open, cluster }) => {
  const { leader } = await cluster.ask<{ leader: string }>('GET', '/cluster/nodes');
  const name = leader === 'node3' ? 'node2' : 'node3';
  const pid = cluster.pids.get(name);
  assert.ok(pid);
  const page = await open(`#/cluster?node=${name}`);
  const row = page.getByRole('row', { name });
  process.kill(pid, 'SIGSTOP');
  try {
    await page.getByText(`${name} does not answer`).waitFor();
    await page.getByText('If one more voter fails').waitFor();
    assert.doesNotMatch((await row.innerText()).replace(name, ''), /\d/);
    await page.getByText(new RegExp(`members remove --at=\\S+ ${name}`)).waitFor();
  } finally {
    process.kill(pid, 'SIGCONT');
  }
  await row.getByText('no answer').waitFor({ state: 'detached' });
});
