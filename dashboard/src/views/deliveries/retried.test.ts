import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Schemas } from '../../lib/view';
import { ofEvent, ofSend } from './retried';

test('a retried event has failed only by a new attempt', () => {
  const state = (now: Partial<Schemas['CatgaLetter']>) =>
    ofEvent(3, { attempts: 3, error: 'no', ...now } as Schemas['CatgaLetter']).state;
  assert.equal(state({}), 'waiting');
  assert.equal(state({ held: true }), 'held');
  assert.equal(state({ attempts: 4, retrying: true }), 'failed');
  assert.equal(state({ attempts: 6 }), 'dead');
});

test('a retried send is not taken for another one', () => {
  const state = (now: Partial<Schemas['CatgaSend']>, held = false) =>
    ofSend(
      { name: 'a/b', version: 7, held },
      { name: 'a/b', command: 'pay', version: 5, due: '2030-01-01', attempts: 0, ...now },
    ).state;
  assert.deepEqual([state({}), state({}, true)], ['waiting', 'held']);
  assert.equal(state({ lastError: 'no' }), 'failed');
  assert.equal(state({ lastError: 'no', due: null, version: 9 }), 'dead');
  assert.equal(state({ version: 9 }), 'ended');
  assert.equal(state({ name: 'a%2Fb', lastError: 'no' }), 'ended');
});
