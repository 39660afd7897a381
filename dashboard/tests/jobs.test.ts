import assert from 'node:assert/strict';
import type { Page } from 'playwright-core';
import type { Schemas } from '../src/lib/view';
import type { Cluster } from './cluster';
import { flow, until } from './harness';

const VOUCHERS = '/cluster/sends?byTime=true&command=mail.voucher&limit=1000';

const vouchers = async (cluster: Cluster) =>
  (await cluster.ask<Schemas['CatgaSends']>('GET', VOUCHERS)).items;

/** Changes what the members report to `page`, from its next load on. */
async function fakeReports(page: Page, change: (nodes: Schemas['CatgaNodes']) => void) {
  await page.route('**/cluster/nodes*', async (route) => {
    const nodes = (await (await route.fetch()).json()) as Schemas['CatgaNodes'];
    change(nodes);
    await route.fulfill({ json: nodes });
  });
}

async function close(page: Page) {
  await page.unrouteAll({ behavior: 'ignoreErrors' });
  await page.close();
}

flow('the filtered jobs follow a run, a discard and a colleague', async ({ open, cluster }) => {
  // Each order that stays unpaid leaves a voucher, which is due two minutes later.
  const before = new Set((await vouchers(cluster)).map((it) => it.name));
  const item = { sku: 'cup', pieces: 1, cents: 450 };
  for (const order of [78_000_001, 78_000_002, 78_000_003]) {
    const headers = { 'Idempotency-Key': `o-${order}`, Prefer: 'respond-async' };
    await cluster.ask('POST', '/orders-on-account', { order, item, termSeconds: 1 }, headers);
  }
  const [run, discarded, foreign] = await until(async () => {
    const fresh = (await vouchers(cluster)).filter((it) => !before.has(it.name));
    return fresh.length >= 3 ? fresh : undefined;
  });
  assert.ok(run?.due && discarded && foreign?.name);

  const page = await open('#/deliveries?command=mail.voucher', { zone: 'UTC' });
  const dialog = page.getByRole('dialog').last();
  const link = ({ name = '' }: Schemas['CatgaSend']) =>
    page.locator(`a[href$="send=${encodeURIComponent(name)}"]`);
  const row = page.getByRole('row').filter({ has: link(run) });
  await row.getByText(`${run.due.slice(11, 19)} UTC`).waitFor();

  await page.getByLabel('Due (UTC) from').fill('2090-01-01T17:05');
  await page.getByText('No such job is due from Jan 1, 2090, 17:05 UTC on').waitFor();
  await page.getByLabel('Due (UTC) from').fill(run.due.slice(0, 16));

  await link(run).click();
  await dialog.getByRole('button', { name: 'Run now' }).click();
  await dialog.getByRole('button', { name: 'Run now' }).click();
  await link(run).waitFor({ state: 'detached' });

  // A choice that was cancelled does not stay.
  const pause = page.locator('section > header').getByRole('button', { name: 'Pause' });
  await pause.click();
  await dialog.getByRole('combobox').selectOption('order.place');
  await page.keyboard.press('Escape');
  await pause.click();
  await dialog.getByRole('heading', { name: 'Pause mail.voucher?' }).waitFor();
  await dialog.getByRole('button', { name: 'Pause' }).click();

  await link(discarded).click();
  await dialog.getByRole('button', { name: 'Discard' }).click();
  await dialog.getByRole('textbox').fill('1');
  await page.keyboard.press('Enter');
  await link(discarded).waitFor({ state: 'detached' });

  await link(foreign).waitFor();
  await cluster.ask('DELETE', `/cluster/sends/-?name=${encodeURIComponent(foreign.name)}`);
  await link(foreign).waitFor({ state: 'detached' });
  await cluster.ask('DELETE', '/cluster/pauses/send/mail.voucher');
  await page.close();
});

flow('jobs are paged both ways, with schedules and progress', async ({ open, check }) => {
  const page = await open('#/deliveries', { zone: 'UTC' });
  const due = '2090-02-28T08:00:00.000Z';
  const rule = 'monthly from 2090-01-31T09:00:00 Europe/Berlin';
  const job = { command: 'renew', due, attempts: 0, version: 1 };
  const renewal = { ...job, name: 'renew/7', schedule: { rule, occurrence: due, missed: 'all' } };
  const pages: Record<string, unknown> = {
    '': { items: [{ ...job, name: 'first' }], next: 'empty' },
    empty: { items: [], next: 'second' },
    second: { items: [renewal], next: 'third' },
    third: {
      items: [{ ...job, name: 'export', running: true, progress: { done: 40, total: 90 } }],
    },
  };
  await page.route('**/cluster/sends?*', (route) =>
    route.fulfill({ json: pages[new URL(route.request().url()).searchParams.get('from') ?? ''] }),
  );
  await page.route('**/cluster/sends/-?*', (route) => route.fulfill({ json: renewal }));
  await page.getByRole('link', { name: 'first' }).waitFor();
  await page.getByRole('button', { name: 'Next page' }).click();
  const recurs = page.getByText(`Schedule: ${rule}. Next occurrence: Feb 28, 2090, 08:00:00 UTC`);
  await recurs.waitFor();
  await page.getByRole('button', { name: 'Next page' }).click();
  await page.getByRole('progressbar', { name: '40 of 90' }).waitFor();
  await check(page);
  await page.getByRole('button', { name: 'Previous page' }).click();
  await recurs.waitFor();

  await page.getByRole('link', { name: 'renew/7' }).click();
  await page.getByRole('dialog').getByRole('button', { name: 'Discard' }).click();
  await page.getByText('No further occurrence runs.').waitFor();
  await close(page);
});

flow('the link of the overview leads to the jobs that keep failing', async ({ open, check }) => {
  const page = await open('#/overview');
  await fakeReports(page, (nodes) => {
    const finding = { code: 'sends-failing', node: nodes.askedNode, blocking: false, sinceMs: 1 };
    nodes.findings = [{ ...finding, parameters: {} }];
    for (const { report } of nodes.nodes) {
      if (report) report.readers = [];
      if (report?.jobs) report.jobs.failingSends = 30;
    }
  });
  const due = new Date().toISOString();
  const items = [{ name: 'a', command: 'pay', due, attempts: 9, lastError: 'the bank is down' }];
  await page.route('**/cluster/sends?failing=true&*', (route) =>
    route.fulfill({ json: { items } }),
  );
  await page.route('**/cluster/letters?*', (route) => route.fulfill({ json: { items: [] } }));
  await page.reload();
  await page
    .getByRole('listitem')
    .filter({ hasText: '30 jobs keep failing' })
    .getByRole('link')
    .click();
  await page.getByRole('heading', { level: 1, name: '30 jobs keep failing' }).waitFor();
  await page.getByRole('row', { name: 'pay a the bank is down 9' }).waitFor();
  await check(page);
  await close(page);
});

flow('more dead jobs than a page are grouped, and a dialog fits', async ({ open, check }) => {
  const page = await open('#/deliveries');
  const counts = { 'no account': 1200, frozen: 179, 'too late': 3 };
  const common = { kind: 'send', source: 'pay', waiting: 0 };
  await fakeReports(page, ({ nodes }) => {
    for (const { report } of nodes) if (report?.jobs) report.jobs.deadSends = 1382;
  });
  const groups = Object.entries(counts).map(([cause, count]) => ({ ...common, cause, count }));
  await page.route('**/cluster/letters/causes?*', (route) =>
    route.fulfill({ json: { items: groups } }),
  );
  await page.route('**/cluster/letters?kind=send&*', (route) => {
    const cause = new URL(route.request().url()).searchParams.get('wholeCause');
    const length = groups.find((group) => group.cause === cause)?.count ?? 0;
    const items = Array.from({ length }, (_, at) => {
      const error = `${cause} ${at}`;
      return { ...common, id: `send:${at}`, message: 'pay', version: 7, attempts: 1, cause, error };
    });
    return route.fulfill({ json: { items } });
  });
  const retried: string[] = [];
  await page.route('**/retry?*', (route) => {
    retried.push(new URL(route.request().url()).search);
    return route.fulfill({ status: 202 });
  });
  await page.reload();
  await page.getByRole('button', { name: 'Retry all 1,200' }).waitFor();
  await page.getByRole('button', { name: 'too late' }).click();
  await page.getByRole('row', { name: 'too late 2' }).waitFor();

  const dialog = page.getByRole('dialog');
  await page.getByRole('button', { name: 'Retry all 3' }).click();
  await dialog.getByText("--kind=send --source=pay '--cause=too late'").waitFor();
  await dialog.getByRole('button', { name: 'Retry all 3' }).click();
  await dialog.getByText('All 3 changes are recorded.').waitFor();
  assert.deepEqual(
    retried.sort(),
    [0, 1, 2].map((at) => `?id=send%3A${at}&version=7`),
  );
  await page.keyboard.press('Escape');

  // Fewer dead jobs are listed with their ids.
  await fakeReports(page, ({ nodes }) => {
    for (const { report } of nodes) if (report?.jobs) report.jobs.deadSends = 179;
  });
  const items = Array.from({ length: 179 }, (_, at) => ({
    ...common,
    id: `send:${String(at).padStart(32, '0')}`,
    version: 7,
    cause: 'frozen',
  }));
  await page.route('**/cluster/letters?kind=send&*', (route) => route.fulfill({ json: { items } }));
  await page.reload();
  await page.setViewportSize({ width: 800, height: 360 });
  await page.getByRole('button', { name: 'Retry all 179' }).click();
  await dialog
    .getByText('The copy of this command has 174 more ids.')
    .waitFor({ state: 'attached' });
  const frame = await dialog.boundingBox();
  for (const part of [dialog.getByRole('heading'), dialog.getByRole('button', { name: 'Retry' })]) {
    const box = await part.boundingBox();
    assert.ok(frame && box && box.y >= frame.y && box.y + box.height <= frame.y + frame.height);
  }
  await check(page);
  await close(page);
});
