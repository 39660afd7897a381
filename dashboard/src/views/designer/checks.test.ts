import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checksOf } from './checks';
import { drawing, type Sketch } from './samples';

const found = (...parts: Sketch[]) =>
  checksOf(drawing('trip.book', parts), '').map(({ code, part }) => `${code} ${part?.name}`);
const call = (name: string, compensation = ''): Sketch => ({ kind: 'call', name, compensation });
const timer: Sketch = { kind: 'timer', name: 'term', code: '48 hours' };
const wait: Sketch = { kind: 'wait', name: 'paid' };
const lanes = (...parts: Sketch[]) => parts.map((part) => ({ parts: [part] }));

test('a call needs a compensation before or beside a step that can fail', () => {
  assert.deepEqual(found(call('a'), call('b', 'undo')), ['uncompensated a']);
  const all: Sketch = { kind: 'all', lanes: lanes(call('a', 'undo'), call('b')) };
  assert.deepEqual(found(all), ['uncompensated b']);
  assert.deepEqual(found(call('a'), { kind: 'keep' }, call('b', 'undo')), ['unanswered a']);
  assert.deepEqual(found(call('a')), ['unanswered a']);
});

test('a wait needs a time limit or a race against a timer', () => {
  assert.deepEqual(found(wait), ['endless paid']);
  assert.deepEqual(found({ ...wait, within: '2 d' }), []);
  const heads = [wait, timer].map((head) => ({ head, parts: [] }));
  assert.deepEqual(found({ kind: 'first', lanes: heads }), []);
});

test('names must differ unless only one of the steps runs', () => {
  assert.deepEqual(found(timer, timer), ['equalNames term']);
  assert.deepEqual(found({ kind: 'if', lanes: lanes(timer, timer) }), []);
});

test('a duration has a unit and at most 100 years', () => {
  assert.deepEqual(found({ ...timer, code: '500 ms' }), []);
  for (const code of ['48', '', '0 s', '1.5 h', '36501 days']) {
    assert.deepEqual(found({ ...timer, code }), ['duration term']);
  }
});
