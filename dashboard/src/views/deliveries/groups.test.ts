import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Schemas } from '../../lib/view';
import { countedGroups, isMember, optionsOf, type Letter } from './groups';

const last = '2030-01-01T10:00:00.000Z';
const groups = countedGroups(
  ['no account', 'No account in #', null].map(
    (cause) => ({ kind: 'send', source: 'pay', cause, last }) as Schemas['CatgaLetterGroup'],
  ),
);

test('a counted group has only the letters of its whole cause that had failed by then', () => {
  const groupsOf = (cause: string, at = last) =>
    groups.filter((group) => isMember(group, { cause, at } as Letter)).map((it) => it.cause);
  assert.deepEqual(groupsOf('no account'), ['no account']);
  assert.deepEqual(groupsOf('No account in #'), ['No account in #']);
  assert.deepEqual(groupsOf('frozen'), [null]);
  assert.deepEqual(groupsOf('no account', '2030-01-01T10:00:00.001Z'), []);
});

test('a counted group has no command line that would also change another', () => {
  assert.deepEqual(groups.map(optionsOf), [
    undefined,
    ['--kind=send', '--source=pay', '--cause=No account in #'],
    undefined,
  ]);
});
