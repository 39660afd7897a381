import assert from 'node:assert/strict';
import type { Schemas } from '../src/lib/view';
import { flow, until } from './harness';

flow(
  'the number of an order leads to who cancelled it, the changed fields and what followed',
  async ({ open, check }) => {
    const page = await open('#/history', { role: 'reader' });
    await page.getByRole('link', { name: 'New events' }).waitFor();
    await page.keyboard.press('/');
    await page.keyboard.type('1006');
    await page.keyboard.press('Enter');
    await page.getByRole('link', { name: 'order/1006' }).click();
    const details = page.getByRole('region', { name: 'Details' });
    await details.getByText('maria@support.example.com').waitFor();
    await details
      .getByRole('listitem')
      .filter({ hasText: /New value\s*status\s*"cancelled"/i })
      .waitFor();
    await details.getByText('set by version 1').first().waitFor();
    await check(page);
    await page.getByRole('link', { name: 'Show its causes' }).click();
    await page.getByText('maria@support.example.com called this command.').waitFor();
    await page.getByRole('treeitem', { selected: true }).press('ArrowDown');
    await page.getByRole('heading', { name: 'What led to vouchers' }).waitFor();
    await page.getByRole('treeitem', { name: /mail\.voucher/ }).waitFor();
  },
);

flow('the tree of a refunded order names the step that failed', async ({ open, cluster }) => {
  const stream = encodeURIComponent('catga.saga/order.place/o-1004/emeka@example.com');
  const { position } = await until(async () => {
    const { events } = await cluster.ask<{ events: { name: string; position: string }[] }>(
      'GET',
      `/cluster/history/events?stream=${stream}`,
    );
    return events.filter(({ name }) => name === 'catga.saga.step-compensated')[1];
  });
  const page = await open(`#/debugger?position=${position}`);
  await page
    .getByText('payment.refund compensates charge, since the step reserve of order.place')
    .waitFor();
  await page.getByText('Compensation (order.place) on behalf of emeka@example.com').waitFor();
  await page.getByRole('button', { name: 'Failures' }).click();
  await until(async () => (await page.getByRole('treeitem').count()) === 2);
  const drawn = await cluster.shop([
    'history',
    'causes',
    `--at=${cluster.nodes[0] ?? ''}`,
    position,
  ]);
  assert.match(drawn, /^\* {3}compensation payment\.refund, of charge/m);
  assert.match(drawn, /called by emeka@example\.com/);
  const at = `--at=${cluster.nodes.join(',')}`;
  const listed = await cluster.shop(['history', 'show', at, decodeURIComponent(stream)]);
  assert.match(listed, /step \(order\.place\) on behalf of emeka@example\.com/);
});

flow('a field leads to a version of a stream', async ({ open }) => {
  const page = await open('#/history?stream=order%2F1006');
  const field = page.getByLabel('Go to version');
  await field.fill('1');
  await field.press('Enter');
  const details = page.getByRole('region', { name: 'Details' });
  await details.getByRole('heading', { name: 'order.created' }).waitFor();
  await field.fill('5000');
  await field.press('Enter');
  await page.getByText('The stream has no such version').waitFor();
});

flow('a command without a key is named by its link, or by its event', async ({ open, cluster }) => {
  const { events } = await cluster.ask<Schemas['HistoryPage']>(
    'GET',
    '/cluster/history/events?stream=order%2F1006&version=2',
  );
  const tree = `#/debugger?position=${events[0]?.position ?? ''}&cause=0`;
  for (const [link, heading] of [
    [tree, 'What led to the command that recorded order.cancelled'],
    [`${tree}&command=order.cancel`, 'What led to order.cancel'],
  ] as const) {
    const page = await open('#/history');
    await page.route('**/cluster/history/causes/*', async (route) => {
      const json = (await (await route.fetch()).json()) as Schemas['CatgaCauseTree'];
      delete json.causes[0]?.name;
      await route.fulfill({ json });
    });
    await page.evaluate(`location.hash = ${JSON.stringify(link)}`);
    await page.getByRole('heading', { name: heading, exact: true }).waitFor();
  }
});
