import assert from 'node:assert/strict';
import type { Schemas } from '../src/lib/view';
import { flow, STUCK } from './harness';
import { fakeFirstPage, fakeLongRun, LONG_RUN, stuck } from './sagas';

type Run = Schemas['CatgaSagaRun'];

flow(
  'on a phone, the sagas of one cause are retried together, and each records the operator',
  async ({ open, cluster }) => {
    const before = await stuck(cluster);
    const page = await open('#/overview', { width: 390, zone: 'Asia/Kolkata' });
    const trouble = page.getByRole('listitem').filter({ hasText: 'are stuck' });
    await trouble.getByText(/^since .*\d\d:\d\d GMT\+5:30$/).waitFor();
    assert.ok(await trouble.locator('p').evaluate((it) => it.clientWidth > 250));
    assert.ok(await page.locator('.content').evaluate((it) => it.scrollWidth === it.clientWidth));
    await trouble.getByRole('link').tap();
    const group = page
      .getByRole('listitem')
      .filter({ hasText: `${STUCK} sagas of order.place are stuck` });
    await group.getByText('refund.stopped').waitFor();
    await group.getByRole('button', { name: `Retry all ${STUCK}` }).click();
    const dialog = page.getByRole('dialog');
    await dialog.getByRole('button', { name: `Retry all ${STUCK}` }).click();
    await dialog.getByText(`All ${STUCK} changes are recorded.`).waitFor();
    const after = await stuck(cluster);
    assert.deepEqual(
      after.map((it) => it.version),
      before.map((it) => it.version + 1),
    );

    await dialog.getByRole('button', { name: 'Close' }).click();
    await page
      .getByRole('link', { name: after[0]?.key ?? '' })
      .first()
      .click();
    await page.getByText(`${STUCK - 1} other sagas have the same cause.`).waitFor();
    await page
      .getByRole('table', { name: 'Repairs' })
      .getByText('operator', { exact: true })
      .waitFor();
  },
);

flow(
  'a skip needs the typed count, and a lost answer is never repeated',
  async ({ open, cluster }) => {
    await stuck(cluster);
    const page = await open('#/sagas', { failures: true });
    const sent: string[] = [];
    await page.route(/\/skip\?/, (route) => (sent.push(route.request().url()), route.abort()));
    await page.getByRole('button', { name: `Skip all ${STUCK}` }).click();
    const confirm = page.getByRole('dialog').getByRole('button', { name: `Skip all ${STUCK}` });
    await page
      .getByRole('dialog')
      .getByText(/^\d+ ×$/)
      .first()
      .waitFor();
    const counts = await page
      .getByRole('dialog')
      .getByText(/^\d+ ×$/)
      .allInnerTexts();
    assert.equal(
      counts.reduce((sum, it) => sum + parseInt(it), 0),
      STUCK,
    );
    assert.ok(await confirm.isDisabled());
    await page.getByRole('dialog').getByRole('textbox').fill(String(STUCK));
    await confirm.click();
    await page.getByText('The outcome is unknown.').waitFor();
    assert.deepEqual([sent.length, new Set(sent).size], [4, 4]);
    assert.ok(sent.every((url) => /version=\d/.test(url)));
  },
);

flow(
  'a repair leaves alone what has changed, also by its own repetition',
  async ({ open, cluster }) => {
    const [first] = await stuck(cluster);
    const page = await open('#/sagas', { failures: true });
    await page.getByRole('button', { name: `Retry all ${STUCK}` }).click();
    const dialog = page.getByRole('dialog');
    assert.match(await dialog.innerText(), new RegExp(`--seen=\\S+\\s+--count=${STUCK}`));
    await cluster.ask(
      'POST',
      `/cluster/sagas/order.place/${first?.key}/retry?principal=${first?.principal}`,
    );
    const before = await stuck(cluster);
    // Sends one request twice, as Chromium does if a connection closes before the answer.
    await page.route(
      /\/retry\?/,
      async (route) => {
        await route.fetch();
        await route.fulfill({ response: await route.fetch() });
      },
      { times: 1 },
    );
    await dialog.getByRole('button', { name: `Retry all ${STUCK}` }).click();
    await dialog.getByText(`Recorded: ${STUCK - 2}. Failed: 0.`).waitFor();
    await dialog.getByText('2 had changed').waitFor();
    assert.deepEqual(
      (await stuck(cluster)).map((it) => it.version),
      before.map((it, index) => it.version + (index ? 1 : 0)),
    );
  },
);

flow('an ended saga is read again, also if its key is empty', async ({ open, cluster }) => {
  const [saga] = await stuck(cluster);
  const run = await cluster.ask<Run>(
    'GET',
    `/cluster/sagas/order.place/${saga?.key}?principal=${saga?.principal}`,
  );
  const page = await open('#/sagas');
  let reason = 'a secret';
  await page.route(/\/sagas\/old\/-\?key=$/, (route) =>
    route.fulfill({ json: { ...run, reason, ended: run.began, cause: undefined } }),
  );
  await page.evaluate(`location.hash = '#/sagas/run?command=old&key='`);
  await page.getByText(reason).first().waitFor();
  reason = 'withheld';
  await page.evaluate(`{
    const later = Date.now() + 31000;
    Date.now = () => later;
    document.dispatchEvent(new Event('visibilitychange'));
  }`);
  await page.getByText(reason).first().waitFor();
});

flow('sagas with odd keys are found, shown and cancelled', async ({ open, cluster }) => {
  const page = await open('#/sagas?command=order.place-on-account');
  await page.getByText('No saga of this command is blocked or failing.').waitFor();
  for (const [index, key] of ['..', `-<b>a/%2F#'"`].entries()) {
    const headers = { 'Idempotency-Key': key, 'X-User': 'odd', Prefer: 'respond-async' };
    await cluster.ask(
      'POST',
      '/orders-on-account',
      { order: 77_000_001 + index, item: { sku: 'cup', pieces: 1, cents: 450 } },
      headers,
    );
    await page.getByLabel('Key begins with').fill(key.slice(0, 4));
    await page.getByRole('button', { name: 'Search', exact: true }).click();
    await page.getByRole('link', { name: key, exact: true }).click();
    await page.getByRole('heading', { level: 1 }).getByText(key, { exact: true }).waitFor();
    await page.getByRole('group', { name: 'Graph' }).getByText('event, open').waitFor();
    await page.getByRole('button', { name: 'Cancel saga' }).click();
    await page.getByRole('dialog').getByLabel('Reason').fill('a mistake');
    await page.getByRole('dialog').getByLabel('Type 1 to confirm').fill('1');
    await page.getByRole('dialog').getByRole('button', { name: 'Cancel saga' }).click();
    await page.getByText('operator: a mistake').waitFor();
    await page.goBack();
  }
});

flow('of a run with 10,000 steps only the visible ones are drawn', async ({ open, cluster }) => {
  const page = await open('#/sagas');
  await fakeLongRun(cluster, page);
  await page.evaluate(`location.hash = '${LONG_RUN}'`);
  for (const name of ['Graph', 'Timeline']) {
    const drawing = page.getByRole('group', { name, exact: true });
    await drawing.getByText('step-9999').waitFor();
    assert.ok((await drawing.getByRole('button').count()) < 100);
  }
});

flow(
  'the number of an order finds its saga, also after an empty page',
  async ({ open, cluster, check }) => {
    await stuck(cluster);
    const page = await open('#/sagas?key=o-1008', { role: 'reader' });
    await page.getByText('Waits for the event order.paid.').waitFor();
    await fakeFirstPage(page, []);
    await page.keyboard.press('/');
    await page.keyboard.type('#1014\n');
    await page.getByRole('link', { name: /Stuck.*o-1014/ }).click();
    await page.getByRole('heading', { level: 1 }).getByText('o-1014').waitFor();
    await page.getByText('The step charge is not compensated').waitFor();
    await page.evaluate(`location.hash = '#/find?q=emeka'`);
    await page
      .getByRole('link', { name: /emeka@example.com/ })
      .first()
      .waitFor();
    await check(page);
    await page.unrouteAll({ behavior: 'ignoreErrors' });
  },
);

flow('a search goes on after other kinds of match, and knows names', async ({ open, cluster }) => {
  await stuck(cluster);
  const page = await open('#/find', { role: 'reader' });
  const find = (id: string) => page.evaluate(`location.hash = '#/find?q=${id}'`);
  const streams = [{ stream: 'order/1014', version: 1, event: 'order.placed' }];
  await fakeFirstPage(page, streams, ['remind/1014']);
  await find('1014');
  await page.getByRole('link', { name: /Stuck.*o-1014/ }).waitFor();
  await page.getByRole('link', { name: 'order/1014' }).waitFor();
  await page.getByRole('link', { name: 'remind/1014' }).waitFor();
  await find('order.place');
  await page.getByRole('link', { name: /order.place A command/ }).waitFor();
  await find('Vouchers');
  await page.getByRole('link', { name: 'vouchers A subscriber' }).click();
  await page.waitForURL(/deliveries\?subscriber=vouchers/);
  await page.unrouteAll({ behavior: 'ignoreErrors' });
});

flow('a viewer sees counts and codes, but no key', async ({ open, cluster }) => {
  await stuck(cluster);
  const page = await open('#/sagas', { role: 'viewer' });
  await page.getByText('refund.stopped').waitFor();
  assert.doesNotMatch(await page.locator('body').innerText(), /o-10\d\d|example\.com|Retry/);
});

flow('a value finds an ended saga, and a part of a name gives no all-clear', async ({ open }) => {
  const page = await open('#/sagas', { failures: true });
  await page.getByLabel('Key, caller or value').fill('1002');
  await page.keyboard.press('Enter');
  await page.getByRole('link', { name: 'o-1002', exact: true }).waitFor();
  assert.equal(await page.getByRole('link', { name: 'o-1001', exact: true }).count(), 0);

  await page.getByLabel('Command', { exact: true }).fill('basket');
  await page.keyboard.press('Enter');
  const problems = page.locator('section').filter({ hasText: 'Problems of basket' });
  await problems.getByRole('status').getByText('order.place-basket').waitFor();
  await page.close();
});
