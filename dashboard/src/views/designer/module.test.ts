import assert from 'node:assert/strict';
import { test } from 'node:test';
import { moduleOf } from './module';
import { drawing, expectSample, sample, type Sketch } from './samples';

const drawings = Object.entries(JSON.parse(sample('drawings.json')) as Record<string, Sketch[]>);

test('each committed drawing gives its committed Rust', () => {
  assert.equal(drawings.length, 20);
  for (const [name, parts] of drawings) {
    const module = moduleOf(drawing(name, parts));
    expectSample(`drawn/${module.name}.rs`, module.text);
  }
});
