import assert from 'node:assert/strict';
import type { Schemas } from '../src/lib/view';
import { flow } from './harness';

flow(
  'a profile is recorded on all nodes, and drawn as a flame graph',
  async ({ open, cluster }) => {
    const page = await open('#/performance');
    await page.getByRole('button', { name: 'Record a profile' }).first().click();
    const dialog = page.getByRole('dialog');
    await dialog.getByRole('button', { name: '5 sec' }).click();
    await dialog.getByText('performance profile --seconds=5').waitFor();
    await dialog.getByRole('button', { name: 'Record a profile' }).click();

    await page.getByText(`5 sec on ${cluster.nodes.length} node`).waitFor();
    const graph = page.getByRole('figure', { name: 'Flame graph' });
    // Beside the sagas, the bar of the commands may be too thin to be drawn.
    await graph.getByRole('link', { name: /^saga/ }).press('Enter');
    await page.waitForURL(/kind=saga/);
    const names = graph.getByRole('link', { name: /^order\./ });
    await names.first().press('Enter');
    await page.waitForURL(/name=order/);
    await names.nth(1).waitFor({ state: 'detached' });
  },
);

flow('a viewer searches the catalog, and cannot record a profile', async ({ open }) => {
  const page = await open('#/catalog', { role: 'viewer' });
  const messages = page.getByRole('table', { name: 'Commands and queries' });
  await messages.getByText('order.place-basket').waitFor();
  await page.getByRole('table', { name: 'Aggregates' }).getByRole('rowheader').first().waitFor();
  await page.getByRole('table', { name: 'Events' }).getByText('version 1').first().waitFor();
  await page.getByRole('searchbox', { name: 'Search names' }).fill('SAGA basket');
  await page.getByRole('table', { name: 'Events' }).waitFor({ state: 'detached' });
  assert.deepEqual(await messages.getByRole('rowheader').allInnerTexts(), ['order.place-basket']);

  await page.getByRole('link', { name: 'Performance' }).click();
  await page.getByRole('heading', { name: 'Hot streams' }).waitFor();
  assert.equal(await page.getByRole('button', { name: 'Record a profile' }).count(), 0);
});

flow('the map has one box for 100 shards, and names the one that is down', async ({ open }) => {
  const page = await open('#/performance', { width: 390 });
  const accounts = Array.from({ length: 100 }, (_, number) => `accounts-${number}`);
  const all = accounts.map((application) => ({ application, names: ['account.debit'] }));
  const declared = { aggregates: [], events: [], indexes: [], schedules: [], singletons: [] };
  const json = { ...declared, messages: [], imports: all, exports: all, shards: { accounts } };
  await page.route('**/cluster/catalog*', (route) =>
    route.fulfill({ json: { ...json, shard: 'accounts-2' } }),
  );
  await page.route('**/cluster/nodes*', async (route) => {
    const nodes = (await (await route.fetch()).json()) as Schemas['CatgaNodes'];
    nodes.nodes[0]?.report?.systems.push({ kind: 'import', name: 'accounts-17', isDown: true });
    await route.fulfill({ json: nodes });
  });
  await page.evaluate('location.hash = "#/catalog"');
  const imports = page.getByRole('list', { name: 'Imports' }).getByRole('listitem');
  await imports.getByText('1 shard is down').waitFor();
  assert.equal(await imports.count(), 1);
  const shards = page.getByRole('group', { name: '100 shards of accounts' });
  await shards.getByText('17 does not answer').waitFor();
  await shards.getByText('2 this application').waitFor();
  assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 390);
  await page.unrouteAll({ behavior: 'ignoreErrors' });
});
