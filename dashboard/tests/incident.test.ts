import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import type { Page } from 'playwright-core';
import { flow, until } from './harness';

interface Incident {
  saga: { stream: string; reason: string } | null;
  events: { stream: string; name: string }[];
  outcome?: { events: { name: string }[] };
}

const PAUSED = '#/sagas/run?command=order.place-basket&key=o-1013&principal=dora%40example.com';

async function download(page: Page): Promise<[string, Incident]> {
  const started = page.waitForEvent('download');
  await page.getByRole('button', { name: 'Download the file' }).click();
  const file = await started;
  return [file.suggestedFilename(), JSON.parse(await readFile(await file.path(), 'utf8'))];
}

flow('a paused saga is exported with a test that has no data', async ({ open }) => {
  const page = await open(PAUSED, { role: 'reader' });
  await page.getByRole('button', { name: 'Export as a test' }).click();
  const dialog = page.getByRole('dialog');
  await dialog.getByText('No erasure reaches this copy.').waitFor();
  await dialog.getByLabel('Builder with your services').fill('role::shop()');
  // A new leader retries a paused saga, which has no reason for that moment.
  const [name, incident] = await until(async () => {
    const downloaded = await download(page);
    return downloaded[1].saga?.reason ? downloaded : undefined;
  });
  assert.match(incident.saga?.reason ?? '', /two steps are called/);
  const test = await dialog.locator('pre').innerText();
  assert.ok(test.includes(`/${name}")`) && test.includes('when_replayed_on(role::shop())'), test);
  assert.doesNotMatch(test, /o-1013|dora/);
});

flow('a stream is exported before or after a command', async ({ open }) => {
  const page = await open('#/history?stream=order%2F1006');
  await page.getByRole('button', { name: 'Export as a test' }).click();
  const [, incident] = await download(page);
  assert.ok(incident.events.every((event) => event.stream === 'order/1006'));
  assert.equal(incident.outcome?.events[0]?.name, 'order.cancelled');
  await page.getByRole('dialog').getByText('.then_as_recorded();').waitFor();
  const names = async () => (await download(page))[1].events.map((event) => event.name);
  assert.deepEqual(await names(), ['order.created']);
  await page.getByRole('button', { name: 'Including it' }).click();
  assert.deepEqual(await names(), ['order.created', 'order.cancelled']);
  await page.getByRole('button', { name: 'All streams' }).click();
  assert.ok((await download(page))[1].events.some((event) => event.stream !== 'order/1006'));
  await page.keyboard.press('Escape');
  await page.getByRole('button', { name: 'Export as a test' }).click();
  assert.deepEqual(await names(), ['order.created', 'order.cancelled']);
});
