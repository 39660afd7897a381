import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Schemas } from '../../lib/view';
import { importsOf, readersOf, troubleOf } from './reports';

test('the reports of the members are joined by name', () => {
  const report = (isStopped: boolean, behind: number) => ({
    readers: [{ name: 'mail', kind: 'subscriber', behind, deadLetters: 3, parked: 0, isStopped }],
    systems: [{ name: 'billing', kind: 'import', isDown: isStopped }],
    jobs: isStopped ? { deadSends: 4 } : null,
  });
  const nodes = [
    { name: 'a', report: report(false, 9) },
    { name: 'b', report: report(true, 1) },
    { name: 'c', report: null },
  ];
  const cluster = { nodes } as Schemas['CatgaNodes'];
  assert.deepEqual(
    readersOf(cluster).map((it) => [it.nodes, it.pausedOn, it.behind]),
    [[['a', 'b'], ['b'], 9]],
  );
  assert.deepEqual(troubleOf(cluster), { letters: 7, paused: 1 });
  assert.deepEqual(importsOf(cluster), [{ name: 'billing', downOn: ['b'] }]);
});

test('the dead letters of a table count once, although each member has a copy', () => {
  const report = { readers: [{ name: 'sales', kind: 'table', deadLetters: 2, isStopped: true }] };
  const nodes = ['a', 'b'].map((name) => ({ name, report }));
  assert.deepEqual(troubleOf({ nodes } as Schemas['CatgaNodes']), { letters: 2, paused: 0 });
});
