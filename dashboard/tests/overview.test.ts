import assert from 'node:assert/strict';
import { flow } from './harness';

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
  assert.match(page.url(), /#\/sagas\?state=stuck$/);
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
