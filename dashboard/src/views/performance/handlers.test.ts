import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { Schemas } from '../../lib/view';
import { handlersOf } from './handlers';

test('handlers with and without a transaction are ordered by their total time', () => {
  const line = (metric: string, subject: string, value: number) => ({
    metric,
    subject,
    part: null,
    values: [value],
  });
  const series = [
    line('commands', 'order.place', 10),
    line('time', 'order.place', 1),
    line('plain-calls', 'order.list', 2),
    line('plain-time', 'order.list', 3),
  ];
  const handlers = handlersOf({ seconds: [60], series } as Schemas['CatgaSeries']);
  assert.deepEqual(
    handlers.map(({ name, now }) => [name, now.commands, now.totalMs]),
    [
      ['order.list', 2, 3000],
      ['order.place', 10, 1000],
    ],
  );
});
