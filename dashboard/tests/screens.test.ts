import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { gzipSync } from 'node:zlib';
import { flow } from './harness';
import { generateTypes, SCHEMA_FILE } from './schema';
import { SCREENS } from './screens';

flow('each screen is translated, accessible and fits 800 pixels', async ({ open, check }) => {
  const page = await open('#/', { pseudo: true, dark: true, width: 800 });
  for (const fragment of Object.values(SCREENS)) {
    await page.evaluate((hash) => void (location.hash = hash), fragment);
    await check(page);
    assert.equal(await page.evaluate('document.documentElement.scrollWidth'), 800, fragment);
  }
  await page.close();
});

flow('a viewer opens each of its views without a rejected request', async ({ open, check }) => {
  const page = await open('#/', { role: 'viewer' });
  const links = page.getByRole('navigation', { name: 'Screens' }).getByRole('link');
  await links.first().waitFor();
  assert.equal(await page.getByRole('search').count(), 0);
  assert.equal(await links.filter({ hasText: 'History' }).count(), 0);
  for (const link of await links.all()) {
    await link.click();
    await check(page, { accessibility: false });
    assert.equal(
      await page
        .getByRole('main')
        .getByRole('button', { name: /^(Retry|Discard|Skip)/ })
        .count(),
      0,
    );
  }
  await page.evaluate('location.hash = "#/history"');
  await page.getByText('needs a pass with the role reader').waitFor();
});

flow('the node serves the committed files, of at most 250 kB with gzip', async ({ cluster }) => {
  const folder = new URL('../../crates/dashboard/files/', import.meta.url);
  let size = 0;
  for (const name of readdirSync(folder)) {
    const content = readFileSync(new URL(name, folder));
    const served = await fetch(
      `${cluster.nodes[0]}/cluster/dashboard/${name.replace('index.html', '')}`,
    );
    assert.ok(
      content.equals(Buffer.from(await served.arrayBuffer())),
      `order-saga has another ${name}: build it again`,
    );
    size += gzipSync(content).length;
  }
  assert.ok(size > 0 && size <= 250_000, `the files have ${size} bytes`);
});

flow('the committed types are those of the OpenAPI document', async ({ cluster }) => {
  const isSame = (await generateTypes(cluster)) === readFileSync(SCHEMA_FILE, 'utf8');
  assert.ok(isSame, 'run `npm run types`');
});
