import assert from 'node:assert/strict';
import { test } from 'node:test';
import { checksOf } from './checks';
import { create, insert, isMovable, isOpen, move, partsOf, placeOf, remove } from './drawing';
import { fromOutline, functionOf, type OutlinedSaga } from './existing';
import { difference, linesOf } from './lines';
import { expectSample, part, sample } from './samples';

const saga = JSON.parse(sample('outline.json')) as OutlinedSaga;
const text = saga.outline?.text ?? '';

function open() {
  const drawing = fromOutline(saga, []);
  const existing = drawing?.existing;
  assert.ok(drawing && existing);
  const get = (word: string) => {
    const found = partsOf(drawing.body).find(({ name, kind }) => name === word || kind === word);
    assert.ok(found, word);
    return found;
  };
  const after = (word: string) => {
    const place = placeOf(drawing, get(word).id);
    assert.ok(place);
    return { ...place, index: place.index + 1 };
  };
  return { drawing, get, after, code: () => functionOf(drawing.body, existing) };
}

test('an unchanged drawing gives the text of its function', () => {
  assert.equal(open().code(), text);
});

test('a new step is the only difference', () => {
  const { drawing, after, code } = open();
  insert(
    drawing,
    after('all'),
    create(drawing, 'timer', () => 'pause'),
  );
  const changed = difference(linesOf(text), linesOf(code())).filter((line) => line.change);
  assert.deepEqual(
    changed.map((line) => [line.change, line.text]),
    [['added', '    saga.sleep(Duration::from_hours(1)).named("pause").await;']],
  );
});

test('edits of each form of lane give the Rust that the Rust tests run', () => {
  const { drawing, get, after, code } = open();
  const timer = (name: string) => part({ kind: 'timer', name, code: '1 s' });
  insert(drawing, after('left'), part({ kind: 'call', name: 'in a future' }));
  insert(drawing, after('keep'), timer('in an arm'));
  insert(drawing, after('last'), timer('after the answer'));
  const choice = partsOf(drawing.body).find(({ code }) => code === 'turn == 7');
  insert(drawing, { owner: choice?.id ?? 0, lane: 1, index: 0 }, part({ kind: 'keep' }));
  const lanes = [{ parts: [{ kind: 'call' as const, name: 'count' }] }, { parts: [] }];
  insert(drawing, after('loop'), part({ kind: 'all', lanes }));
  move(drawing, get('all').id, after('first'));
  get('ask').within = '2 s';
  get('timer').code = '3 min';
  expectSample(
    'edited.rs',
    sample('written.rs')
      .replace(/^.*\n/, '//! `written.rs` after the edits of a test of the page.\n')
      .replace(text, () => code()),
  );
});

test('a removed statement takes its comment along', () => {
  const { drawing, get, code } = open();
  remove(drawing, get('all').id);
  assert.equal(code(), text.replace(/\n\n +\/\/ Both at once.\n.*/, ''));
});

test('the value of a function stays, and nothing follows a jump', () => {
  const { drawing, get } = open();
  assert.ok(!isMovable(drawing, get('last')) && !isMovable(drawing, get('ask')));
  assert.ok(!isOpen({ parts: [get('jump')] }, 1));
});

test('a renamed step and a renamed id are reported', () => {
  const { drawing, get, code } = open();
  get('last').name = 'final';
  get('code').code = get('code').code.replace('付款', 'pay');
  const renamed = checksOf(drawing, code()).filter(({ code }) => code.startsWith('renamed'));
  assert.deepEqual(
    renamed.map(({ part, name }) => part?.released ?? name),
    ['last', '付款😀'],
  );
});
