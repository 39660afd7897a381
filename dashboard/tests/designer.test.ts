import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import type { Page } from 'playwright-core';
import { flow } from './harness';

/** Two runs of the report of the trip below, without the hotel's compensation. */
const REPORT = new URL('./trip.faults.json', import.meta.url).pathname;

const button = (page: Page, name: string | RegExp) =>
  page.getByRole('button', { name, exact: true });
const region = (page: Page, name: string) => page.getByRole('region', { name, exact: true });

/** Adds a part by the menu of a place, and types its name. */
async function add(page: Page, place: string, kind: string, name?: string): Promise<void> {
  await button(page, place).press('Enter');
  await page.getByRole('dialog').getByRole('button', { name: kind }).press('Enter');
  if (!name) return;
  await page.locator('fieldset input:focus').waitFor();
  await page.keyboard.insertText(name);
}

flow(
  'a trip is drawn without Rust, and a fault shows its missing compensation',
  async ({ open }) => {
    const page = await open('#/designer');
    await page.getByLabel('Name of the saga').fill('trip.book');
    await button(page, 'Start drawing').click();
    await button(page, 'Call a system').dragTo(button(page, 'Add the first part'));
    await page.getByLabel('Name', { exact: true }).fill('charge');
    await page.getByLabel('Compensation', { exact: true }).fill('refund');
    await button(page, 'All of').click();
    await add(page, 'Add to lane 1', 'Call a system', 'flight');
    await button(page, 'Add a compensation').click();
    await add(page, 'Add to lane 2', 'Call a system', 'hotel');
    await add(page, 'Add after All of', 'First of');
    await region(page, 'Checks').getByText('hotel has no compensation').waitFor();

    await page.reload();
    const downloading = page.waitForEvent('download');
    await button(page, 'Download trip.rs with its test').click();
    const text = readFileSync(await (await downloading).path(), 'utf8');
    assert.match(text, /try_join\(flight, hotel\)[^]*from_hours\(48\)[^]*with_every_fault/);

    const picker = page.locator('input[type=file]');
    await picker.setInputFiles({ name: 'x.json', mimeType: '', buffer: Buffer.from('{"runs":1}') });
    await page.getByText('x.json is not a report').waitFor();
    await picker.setInputFiles(REPORT);
    await page.getByText('The saga fails and leaves hotel without a compensation.').waitFor();
    await button(page, 'Show the run').click();
    await page.getByRole('dialog').getByText('trip.refund').first().waitFor();
    await page.keyboard.press('Escape');
    await region(page, 'Try a fault').getByRole('button', { name: 'Add a compensation' }).click();
    await page.getByText('The checks find nothing').waitFor();
    await region(page, 'Code').getByText('CancelHotel').waitFor();
    await button(page, 'Undo').click();
    await region(page, 'Checks').getByText('hotel has no compensation').waitFor();
  },
);

flow('a step is added to a saga of the example', async ({ open }) => {
  const page = await open('#/designer?saga=order.place', { role: 'reader' });
  await add(page, 'Add after charge', 'Timer', 'a"b <i>');
  const added = region(page, "Difference from the node's function").locator('.added');
  assert.deepEqual(await added.allTextContents(), [
    '    saga.sleep(std::time::Duration::from_hours(1)).named("a\\"b <i>").await;',
  ]);
  await region(page, 'Code').getByText('// This id is the same in every attempt').waitFor();
  await button(page, 'Revert').click();
  await added.waitFor({ state: 'detached' });
});

flow('two tabs keep the changes of each other, and errors block the download', async ({ open }) => {
  const first = await open('#/designer');
  await first.getByLabel('Name of the saga').fill('trip.book');
  await button(first, 'Start drawing').click();
  await add(first, 'Add the first part', 'Call a system', 'charge');
  // A window that a page opens has a copy of its pass.
  const opening = first.context().waitForEvent('page');
  await first.evaluate('void window.open(location.href)');
  const second = await opening;
  await add(second, 'Add after charge', 'Call a system', 'flight');
  await region(first, 'Code').getByText('"flight"').first().waitFor();
  await second.close();
  await first.getByText('Another tab has changed this draft').waitFor();

  await add(first, 'Add after flight', 'Call a system', 'charge');
  await first.reload();
  await region(first, 'Checks').getByText('Two steps are named charge').waitFor();
  await button(first, 'Add after flight').waitFor();
  assert.ok(await button(first, 'Download trip.rs with its test').isDisabled());
});
