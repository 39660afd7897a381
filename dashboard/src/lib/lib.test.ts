import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { test } from 'node:test';
import { linksElsewhere } from './elsewhere';
import { visible } from './escape';
import * as format from './format';
import { href, parseFragment } from './fragment';
import { runJobs, type Progress } from './jobs';
import { parseJson, stringifyJson } from './json';
import { Problem } from './problem';
import { commandLine, ownEndpoint } from './quote';
import { parts, t, tOr } from './text';
import { nodeTime, noteNodeTime } from './time';

const KEYS = [
  'a/b',
  '%2F',
  '#?&=+',
  `"'\\`,
  '<b>$(x)`y`!',
  '付款',
  '-o',
  '..',
  '.',
  ' ',
  '=a',
  '~',
  '*',
  "a\n'\u202e\\n1",
  '',
];

test('a fragment keeps each key', () => {
  for (const key of KEYS) {
    const { hash } = new URL(
      `http://localhost/${href(['sagas', key, 'x'], { key, none: undefined })}`,
    );
    assert.deepEqual(parseFragment(hash), { path: ['sagas', key, 'x'], query: { key } });
  }
  assert.deepEqual(parseFragment('#pass=ab'), { path: [], query: { pass: 'ab' } });
  assert.deepEqual(parseFragment('#/a/100%').path, ['a', '100%']);
});

test('a shell reads each quoted key as it is', () => {
  const line = commandLine(['printf', '%s\\0'], KEYS);
  assert.equal(visible(line), line);
  assert.deepEqual(execFileSync('bash', ['-c', line], { encoding: 'utf8' }).split('\0'), [
    '--',
    ...KEYS,
    '',
  ]);
});

test('JSON keeps each digit and each field', () => {
  for (const text of [
    '[18446744073709551615,-9007199254740993,0.12345678901234567891,1e400,1.5]',
    '{"__proto__":{"a":1},"b":{"isLosslessNumber":true},"c":18446744073709551615,"d":[],"e":null}',
  ]) {
    assert.equal(stringifyJson(parseJson(text)), text);
  }
  const plain = { a: [1, { b: 'c' }], d: {} };
  assert.equal(stringifyJson(plain, 2), JSON.stringify(plain, null, 2));
  assert.equal(
    format.number(parseJson('18446744073709551615') as number),
    '18,446,744,073,709,551,615',
  );
});

test('a missing value is no zero', () => {
  for (const write of [
    format.number,
    format.compact,
    format.percent,
    format.bytes,
    format.duration,
    format.time,
    format.ago,
  ]) {
    assert.deepEqual([write(null), write(undefined)], ['–', '–']);
  }
  assert.deepEqual([0.25, 1500, 3_720_000].map(format.duration), [
    '0.25 ms',
    '1.5 sec',
    '1 hr 2 min',
  ]);
});

test('a time that is near two hours does not read as one', () => {
  assert.deepEqual(
    [118, 170, -170].map((minutes) => format.ago(minutes * 60_000, 0)),
    ['in 118 minutes', 'in 3 hours', '3 hours ago'],
  );
});

test('a parameter is never read as markup or as another parameter', () => {
  const subscriber = '*a* `{count}`\n';
  assert.deepEqual(parts('deliveries.group', { subscriber, count: 1 })[0], {
    text: '*a* `{count}`\\n',
    bold: true,
    code: false,
  });
  assert.deepEqual(
    [1, 2000].map((count) => t('ui.items', { count })),
    ['1 item', '2,000 items'],
  );
  assert.equal(tOr('shell.gone', {}, 'sentence'), 'sentence');
  assert.equal(tOr('no.such', {}, 'sentence'), 'sentence');
});

test('a link to another member has the pass only at the own endpoint', () => {
  const members = ['http://localhost:1', 'http://localhost:2/', 'javascript:x', null].map(
    (endpoint, at) => ({ name: `n${at}`, endpoint }),
  );
  const who = { node: 'n0', endpoint: 'http://localhost:1', members };
  const from = (base: string) =>
    linksElsewhere(who, new URL(base), { path: ['a'], query: {} }, 'p').map((it) => it.url);
  assert.deepEqual(from('http://127.0.0.1:1/'), [
    'http://localhost:2/cluster/dashboard/#/a?pass=p',
  ]);
  for (const base of ['http://localhost:1/eu/', 'http://localhost:3/']) {
    assert.deepEqual(from(base), ['http://localhost:2/cluster/dashboard/#/a']);
  }
});

test('changes run four at a time, and stop after ten failures or an unknown outcome', async () => {
  const run = async (problem?: Problem) => {
    const progress: Progress = { total: 0, done: 0, problems: [] };
    let [started, running, most] = [0, 0, 0];
    const job = async () => {
      started++;
      most = Math.max(most, ++running);
      await new Promise(setImmediate);
      running--;
      if (problem) throw problem;
    };
    await runJobs(Array(100).fill(job), progress, () => false);
    return [started, most, progress.done];
  };
  assert.deepEqual(await run(), [100, 4, 100]);
  assert.deepEqual(await run(new Problem(409, 'wrong-state', '')), [13, 4, 0]);
  assert.deepEqual(await run(new Problem(0, 'unreachable', '', true)), [4, 4, 0]);
});

test('a field named __proto__ stays beside a long number', () => {
  const text = '{"__proto__":"a\\"18446744073709551615","n":18446744073709551615}';
  assert.equal(stringifyJson(parseJson(text)), text);
});

test('the time follows the node, but not the age of its answers', () => {
  noteNodeTime(600_000, 0, 100);
  assert.equal(nodeTime(100), 600_000);
  noteNodeTime(601_000, 2000, 2100);
  assert.equal(nodeTime(100), 600_000);
  noteNodeTime(0, 0, 0);
});

test('a command names localhost only for a page that was opened there', () => {
  const members = [{ name: 'a', endpoint: 'http://10.0.0.1:1' }];
  const who = { node: 'a', endpoint: 'http://localhost:1', members };
  assert.equal(ownEndpoint(who, '127.0.0.1'), 'http://localhost:1');
  assert.equal(ownEndpoint(who, 'ops.example'), 'http://10.0.0.1:1');
});
