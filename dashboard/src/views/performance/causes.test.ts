import assert from 'node:assert/strict';
import { test } from 'node:test';
import { causesOf } from './causes';

const FAILURE = { message: 'GET /search', durationMs: 1, fault: 'internal', stages: [] };

test('the failures of all nodes are joined by their code and cause', () => {
  const causes = causesOf([
    { ...FAILURE, node: 'node2', atMs: 1, count: 30, cause: 'order # is locked' },
    { ...FAILURE, node: 'node1', atMs: 2, count: 1, cause: 'no index' },
    { ...FAILURE, node: 'node1', atMs: 4, count: 12, cause: 'order # is locked' },
    { ...FAILURE, node: 'node3', atMs: 3, fault: '499' },
  ]);
  assert.deepEqual(
    causes.map(({ count, nodes, last }) => [count, nodes, last.atMs]),
    [
      [42, ['node1', 'node2'], 4],
      [1, ['node3'], 3],
      [1, ['node1'], 2],
    ],
  );
});
