import assert from 'node:assert/strict';
import { test } from 'node:test';
import { credential, get } from './client';

test('only a problem of the pass ends a login', async (context) => {
  Object.assign(globalThis, { location: new URL('http://localhost/cluster/dashboard/') });
  context.after(() => Reflect.deleteProperty(globalThis, 'location'));
  const fetch = context.mock.method(globalThis, 'fetch');
  const ended: string[] = [];
  credential.pass = 'secret';
  credential.onRejected = ({ code }) => void ended.push(code);
  for (const code of ['unauthorized', undefined, 'pass-expired', 'pass-revoked', 'pass-unknown']) {
    const answer = Response.json({ code, detail: '' }, { status: 401 });
    fetch.mock.mockImplementation(() => Promise.resolve(answer));
    await assert.rejects(get('/cluster/nodes'), { status: 401 });
  }
  assert.deepEqual(ended, ['pass-expired', 'pass-revoked', 'pass-unknown']);
});
