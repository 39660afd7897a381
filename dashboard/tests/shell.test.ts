import assert from 'node:assert/strict';
import { flow } from './harness';
import { startProxy } from './proxy';

flow('a pass leaves the address, and its end keeps the view', async ({ open, check, cluster }) => {
  const { pass, id } = await cluster.pass('reader', 'anna');
  const altered = pass.replace(/^./, (digit) => (digit === '0' ? '1' : '0'));
  const page = await open(`#/deliveries?sendsFrom=..&pass=${altered}`, {
    role: null,
    failures: true,
  });
  await page.getByText('does not know your pass').waitFor();
  await page.getByText('catga dashboard', { exact: true }).waitFor();
  const logIn = async (text: string) => {
    await page.getByLabel('paste it here').fill(text);
    await page.keyboard.press('Enter');
  };
  await logIn(cluster.token);
  await page.getByText('takes no admin token').waitFor();
  await check(page);

  await logIn(`${cluster.nodes[1]}/cluster/dashboard/#pass=${pass}`);
  await page.getByRole('button', { name: 'anna' }).click();
  const kept = () =>
    page.evaluate(() =>
      [sessionStorage, localStorage].map((it) => it.getItem('catga:/cluster/dashboard/:pass')),
    );
  assert.deepEqual(await kept(), [pass, null]);
  await page.getByLabel('Keep the pass').check();
  assert.deepEqual(await kept(), [pass, pass]);

  await cluster.ask('DELETE', `/cluster/passes/${id}`);
  await page.reload();
  await page.getByText('Your pass was revoked.').waitFor();
  assert.deepEqual(await kept(), [null, null]);
  assert.equal(new URL(page.url()).hash, '#/deliveries?sendsFrom=..');
  await page.close();
});

flow(
  'the page works below a prefix, with single sign-on and the keyboard',
  async ({ open, cluster }) => {
    const base = await startProxy(cluster, '/cluster/schedules');
    const page = await open('#/nowhere', { base, role: null, failures: true });
    await page.getByRole('button', { name: 'single sign-on' }).click();
    await page.getByText('The link is incomplete').waitFor();

    await page.keyboard.type('gd');
    await page.getByRole('rowheader', { name: 'vouchers' }).waitFor();
    await page.getByText('The path /cluster/schedules answered with status 404').waitFor();
    assert.deepEqual(await page.evaluate('Object.keys(sessionStorage)'), [
      'catga:/eu/shop/cluster/dashboard/:pass',
    ]);

    await page.getByRole('button', { name: 'Use the dark theme' }).click();
    assert.equal(await page.evaluate('getComputedStyle(document.body).colorScheme'), 'dark');
    await page.keyboard.type('/../%?\n');
    assert.equal(new URL(page.url()).hash, '#/find?q=..%2F%25%3F');
    await page.close();
  },
);
