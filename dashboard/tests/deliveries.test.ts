import assert from 'node:assert/strict';
import type { Schemas } from '../src/lib/view';
import { flow, until } from './harness';

const LETTERS = '/cluster/letters';
const PAUSE = '/cluster/pauses/subscriber/confirmations';

flow(
  'a group of dead letters is retried and discarded, and a lost answer repeats nothing',
  async ({ open, check, cluster }) => {
    const letters = async () =>
      (await cluster.ask<Schemas['CatgaLetters']>('GET', `${LETTERS}?source=confirmations`)).items;
    await until(async () => (await letters()).length === 2);
    const before = await letters();
    const page = await open('#/deliveries', { failures: true });
    const dialog = page.getByRole('dialog');
    await page.getByRole('heading', { name: '2 dead letters need an operator' }).waitFor();

    await page.getByRole('button', { name: 'Retry all 2' }).click();
    const line = await dialog.locator('code').innerText();
    assert.match(
      line,
      /^order-saga letters retry --at=\S+( subscriber:confirmations:[\da-f.-]+@\d+){2}$/,
    );
    await dialog.getByRole('button', { name: 'Retry all 2' }).click();
    await dialog.getByText('All 2 changes are recorded.').waitFor();
    await page.keyboard.press('Escape');
    await until(
      async () => (await letters()).filter((it, at) => it.at !== before[at]?.at).length === 2,
    );

    // The mailbox is still closed. The page may have read the letters before their last failure.
    await page.reload();
    await page.getByRole('button', { name: 'could not process' }).click();
    await page.getByRole('button', { name: 'Retry', exact: true }).first().click();
    await dialog.getByRole('button', { name: 'Retry' }).click();
    await dialog.getByText('The retry has failed, and it is a dead letter again.').waitFor();
    await dialog.getByText('no such mailbox').waitFor();
    const refreshed = page.waitForResponse(`**${LETTERS}?*`);
    await page.keyboard.press('Escape');
    await (await refreshed).finished();

    let lost = 0;
    await page.route('**/retry?*', (route) => (lost++, route.abort()));
    await page.getByRole('button', { name: 'Retry', exact: true }).first().click();
    await dialog.getByRole('button', { name: 'Retry' }).click();
    await dialog.getByText('The outcome is unknown.').waitFor();
    assert.equal(await dialog.getByRole('button', { name: 'Retry' }).count(), 0);
    await check(page);
    await page.keyboard.press('Escape');

    // A colleague retries the letter while the dialog is open.
    const [first] = await letters();
    await page.getByRole('button', { name: 'Discard', exact: true }).first().click();
    await cluster.ask('POST', `${LETTERS}/${first?.id}/retry`);
    await dialog.getByRole('textbox').fill('1');
    await page.keyboard.press('Enter');
    await dialog.getByText('had changed since you saw it').waitFor();
    await until(async () => (await letters())[0]?.at !== first?.at);
    const reread = page.waitForResponse(`**${LETTERS}?*`);
    await page.keyboard.press('Escape');
    await (await reread).finished();

    await cluster.ask('POST', PAUSE);
    // That may have been an earlier poll, and a dialog keeps the attempts that it was opened with.
    await until(async () => {
      await page.getByRole('button', { name: 'Discard all 2' }).click();
      const shown = await dialog.innerText();
      const now = await letters();
      if (now.every((it) => shown.includes(`${it.id}@${it.version}`))) return true;
      await page.keyboard.press('Escape');
      await dialog.waitFor({ state: 'hidden' });
      return false;
    });
    await dialog.getByRole('textbox').fill('1');
    assert.ok(await dialog.getByRole('button', { name: 'Discard all 2' }).isDisabled());
    await dialog.getByRole('textbox').fill('2');
    await page.keyboard.press('Enter');
    await dialog.getByText('All 2 changes are recorded.').waitFor();
    await page.keyboard.press('Escape');
    await page.getByText('2 discards wait').waitFor();
    await cluster.ask('DELETE', PAUSE);
    await until(async () => (await letters()).length === 0);
    assert.equal(lost, 1);
    await page.close();
  },
);

flow('a large, deep payload is folded, and text stays text', async ({ open }) => {
  const name = "-<b>'付款'</b>\u202e/..";
  const page = await open('#/deliveries');
  const payload = `{"id":18446744073709551615,"text":"${'x'.repeat(1 << 20)}","many":[${'0,'.repeat(9999)}0],"deep":${'['.repeat(500)}${']'.repeat(500)}}`;
  await page.route('**/cluster/sends/-?*', (route) => {
    assert.equal(new URL(route.request().url()).searchParams.get('name'), name);
    return route.fulfill({
      contentType: 'application/json',
      body: `{"name":${JSON.stringify(name)},"command":"a","due":null,"attempts":0,"payload":${payload}}`,
    });
  });
  await page.evaluate(
    (hash) => void (location.hash = hash),
    `#/deliveries?send=${encodeURIComponent(name)}`,
  );
  const dialog = page.getByRole('dialog');
  await dialog.getByText('18446744073709551615').waitFor();
  await dialog.getByText("-<b>'付款'</b>\\u{202e}/..").waitFor();
  await dialog.getByRole('button', { name: '10,000 items' }).click();
  await dialog.getByRole('button', { name: 'Show more (9,950 left)' }).waitFor();
  assert.ok((await dialog.innerText()).length < 2000);
  await page.close();
});

flow('dead sends are shown while the other dead letters cannot be read', async ({ open }) => {
  const page = await open('#/deliveries');
  await page.route('**/cluster/nodes*', async (route) => {
    const text = await (await route.fetch()).text();
    const body = text.replace(/"deadSends":\d+/g, '"deadSends":1');
    await route.fulfill({ contentType: 'application/json', body });
  });
  const letter = { id: 'send:a', kind: 'send', source: 'pay', message: 'pay', attempts: 1 };
  await page.route('**/cluster/letters?kind=send&*', (route) =>
    route.fulfill({ json: { items: [{ ...letter, waiting: 0, cause: 'it is frozen' }] } }),
  );
  // This request never gets an answer.
  await page.route('**/cluster/letters?kind=subscriber*', () => undefined);
  await page.reload();
  await page.getByRole('article').filter({ hasText: 'it is frozen' }).waitFor();
  await page.unrouteAll({ behavior: 'ignoreErrors' });
  await page.close();
});

flow('dead sends are read again at an equal count, and a running one stays', async ({ open }) => {
  const page = await open('#/deliveries', { failures: true });
  const send = { name: 'a%2Fb', command: 'pay', due: null, attempts: 1, version: 7 };
  const errors = ['no account'];
  await page.route('**/cluster/nodes*', async (route) => {
    const text = await (await route.fetch()).text();
    const body = text.replace(/"deadSends":\d+/g, '"deadSends":1');
    await route.fulfill({ contentType: 'application/json', body });
  });
  const letter = { ...send, id: 'send:a%2Fb', kind: 'send', source: 'pay', message: 'pay' };
  await page.route('**/cluster/letters?kind=send&*', (route) =>
    route.fulfill({
      json: { items: [{ ...letter, waiting: 0, cause: errors.pop() ?? 'it is frozen' }] },
    }),
  );
  const group = page.getByRole('article').filter({ hasText: 'it is frozen' });
  let retried = '';
  await page.route('**/retry?*', (route) => {
    retried = route.request().url();
    return route.fulfill({ status: 202 });
  });
  await group.getByRole('button', { name: 'Retry' }).click();
  await page.getByText(/letters retry --at=\S+ send:a%2Fb@7/).waitFor();
  await page.getByRole('dialog').getByRole('button', { name: 'Retry' }).click();
  await page.getByRole('dialog').waitFor({ state: 'hidden' });
  assert.ok(retried.endsWith('/cluster/letters/-/retry?id=send%3Aa%252Fb&version=7'), retried);

  await page.route('**/cluster/sends/-?*', (route) =>
    route.fulfill({ json: { ...send, running: true } }),
  );
  await page.evaluate(() => void (location.hash = '#/deliveries?send=a%252Fb'));
  await page.getByRole('dialog').getByText('a%2Fb', { exact: true }).waitFor();
  await page.getByRole('dialog').getByRole('button', { name: 'Discard' }).click();
  await page.getByText('sends discard --force --if-version=7').waitFor();
  assert.equal(await page.getByRole('dialog').getByRole('textbox').count(), 0);
  await page.unrouteAll({ behavior: 'ignoreErrors' });
  await page.close();
});

flow('sends are filtered, and a repeated compensation names its saga', async ({ open, check }) => {
  const page = await open('#/deliveries');
  await page.route('**/cluster/nodes*', async (route) => {
    const nodes = (await (await route.fetch()).json()) as Schemas['CatgaNodes'];
    for (const { report } of nodes.nodes)
      if (report?.jobs) report.jobs.backlogs = [{ command: 'refund', count: 2000, ageS: 180 }];
    await route.fulfill({ json: nodes });
  });
  const compensatedSaga = { command: 'order.place', key: 'o-7' };
  const due = new Date().toISOString();
  await page.route('**/cluster/sends?byTime=true&command=refund*', (route) =>
    route.fulfill({
      json: { items: [{ name: 'a', command: 'refund', due, attempts: 0, compensatedSaga }] },
    }),
  );
  await page
    .getByRole('row', { name: /^refund 2,000 3 ?min/ })
    .getByRole('link')
    .click();
  const row = page.getByRole('row', { name: 'Repeats a compensation of the saga order.place' });
  const link = await row.getByRole('link', { name: 'o-7' }).getAttribute('href');
  assert.equal(link, '#/sagas/run?command=order.place&key=o-7');
  await check(page);

  await page.getByLabel('Show the jobs of').selectOption('order.place');
  await page.getByText('No job of order.place is waiting').waitFor();
  await page.unrouteAll({ behavior: 'ignoreErrors' });
  await page.close();
});

flow('an operator pauses the mails and resumes them', async ({ open, check, cluster }) => {
  const page = await open('#/deliveries');
  const dialog = page.getByRole('dialog');
  await page
    .getByRole('row', { name: 'confirmations' })
    .getByRole('button', { name: 'Pause' })
    .click();
  await dialog.getByRole('button', { name: 'Pause' }).click();
  await page.locator('section > header').getByRole('button', { name: 'Pause' }).click();
  await dialog.getByRole('combobox').selectOption('mail.voucher');
  await dialog.getByLabel('Reason').fill('The mail server is down');
  await check(page);
  await dialog.getByRole('button', { name: 'Pause' }).click();
  const overview = await open('#/');
  await overview.getByRole('row', { name: /confirmations paused.*\d$/ }).waitFor();
  await overview.close();
  await page.setViewportSize({ width: 390, height: 800 });
  const buttons = await page
    .getByRole('table')
    .getByRole('button', { name: 'Resume' })
    .boundingBox();
  assert.ok(buttons && buttons.x + buttons.width <= 390);
  for (const hasText of [/the jobs of mail.voucher[^]*is down/, /the subscriber confirmations/]) {
    const notice = page.getByRole('status').filter({ hasText });
    await notice.getByRole('button', { name: 'Resume' }).click();
    await dialog.getByRole('button', { name: 'Resume' }).click();
    await notice.waitFor({ state: 'hidden' });
  }
  assert.deepEqual(await cluster.ask('GET', '/cluster/pauses'), { items: [] });
  await page.close();
});
