import assert from 'node:assert/strict';
import { test } from 'node:test';
import { counts, levels, percentile, rates, together, total, type Series } from './series';

const series: Series = {
  startMs: 0,
  pointMs: 10_000,
  seconds: [10, null, 5],
  series: [{ metric: 'commands', subject: null, part: null, values: [20, null, 20] }],
  changes: [],
  missing: [],
  truncated: false,
};

void test('a gap stays a gap, and only a sampled count is zero', () => {
  assert.deepEqual(rates(series, counts(series, 'commands')), [2, null, 4]);
  assert.deepEqual(counts(series, 'faults'), [0, null, 0]);
  assert.equal(total(levels(series, 'lag', 'mail')), null);
});

void test('a percentile lies within its bucket', () => {
  const buckets = [0, 98, null, 2];
  assert.equal(Math.round((percentile(buckets, 0.49) ?? 0) * 1e6), 75);
  assert.equal(Math.round((percentile(buckets, 0.99) ?? 0) * 1e6), 300);
  assert.equal(percentile([0, null], 0.5), null);
});

void test('only changes of one time are merged', () => {
  const changes = Object.entries({ a: 180_000, b: 9000, c: 0 }).map(([node, atMs]) => ({
    atMs,
    kind: 'started' as const,
    node,
    parameters: {},
  }));
  assert.deepEqual(
    together(changes).map((group) => group.map((it) => it.node)),
    [['a'], ['b', 'c']],
  );
});
