import assert from 'node:assert/strict';
import { test } from 'node:test';
import { parseJson } from '../../lib/json';
import { excerptStart, fieldsOf, onlyChanged, type Field } from './fields';

const line = ({ mark, depth, name, kind, value, origin }: Field) =>
  `${mark ?? origin ?? ''}|${depth}|${name}|${kind === 'value' ? String(value) : kind}`;

void test('a difference has the former value before the new one, and what was removed', () => {
  const state = parseJson(
    '{"id":18446744073709551615,"a/b":{"to":"Rome","by":1},"who":{"person":"p","encrypted":"02"},"items":[]}',
  );
  const changes = [
    { path: '/a~1b/to', before: null, after: 'Rome' },
    { path: '/items/0', before: 'tea' },
    { path: '/who/encrypted', before: '01', after: '02' },
  ];
  const fields = fieldsOf(state, changes, { '': 1, '/a~1b': 2 });
  assert.deepEqual(fields.map(line), [
    '1|0|id|18446744073709551615',
    '|0|a/b|heading',
    'removed|1|to|null',
    'added|1|to|Rome',
    '2|1|by|1',
    'removed|0|who|encrypted',
    'added|0|who|encrypted',
    '|0|items|heading',
    'removed|1|0|tea',
  ]);
  assert.deepEqual(
    onlyChanged(fields),
    fields.filter((it) => !['id', 'by'].includes(it.name)),
  );
});

void test('the excerpts of a long text begin shortly before its first change', () => {
  const [before, after] = [`${'x'.repeat(999)}100`, `${'x'.repeat(999)}900`];
  const fields = fieldsOf({ text: after, same: after }, [{ path: '/text', before, after }], {});
  assert.deepEqual(
    fields.map((_, index) => excerptStart(fields, index)),
    [960, 960, 0],
  );
});
