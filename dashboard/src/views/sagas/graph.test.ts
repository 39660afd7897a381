import assert from 'node:assert/strict';
import { test } from 'node:test';
import { layOut, stagesOf } from './graph';
import { scaleOf } from './timeline';

const step = (firstVersion: number, lastVersion?: number) => ({
  firstVersion,
  lastVersion,
  state: 'done' as const,
  compensation: null,
});
const span = (began: number, ended: number) => ({ began, ended, failedUntil: undefined });

test('overlapping steps get lanes, and a step follows the one that ended before it', () => {
  const steps = [step(2, 3), step(4, 9), step(5, 6), step(7, 8), step(10), step(11, 12)];
  assert.deepEqual(stagesOf(steps), [[[0]], [[1], [2, 3]], [[4], [5]]]);
});

test('no two steps cover each other, however many overlap', () => {
  for (const count of [2, 4, 5, 41]) {
    const steps = Array.from({ length: count }, (_, index) => step(index, 100));
    const { nodes, width } = layOut([...steps, step(101, 102)], 400, true);
    for (const [index, a] of nodes.entries()) {
      assert.ok(a.x >= 0 && a.x + a.width <= width);
      assert.ok(nodes.slice(0, index).every((b) => b.x + b.width <= a.x || b.y + b.height <= a.y));
    }
  }
});

test('a long wait is folded, unless the scale is true', () => {
  const hour = 3_600_000;
  const spans = [span(0, 100), span(100, hour), span(hour, hour + 100)];
  const folded = scaleOf(spans, true);
  assert.deepEqual(folded.folds, [{ began: 100, ended: hour }]);
  assert.ok(folded.at(100) > 0.4 && Math.abs(folded.at(hour + 100) - 1) < 1e-9);
  assert.ok(scaleOf(spans, false).at(100) < 0.001);
  assert.equal(scaleOf([span(5, 5)], true).at(5), 0);
});
