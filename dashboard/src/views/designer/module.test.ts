import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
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

test('no saga gets the name of a file that `catga new` writes', () => {
  const files = readdirSync(new URL('../../../../crates/cli/template/src', import.meta.url));
  for (const file of files) {
    const module = moduleOf(drawing(file.replace('.rs', '.restock'), []));
    assert.ok(!files.includes(`${module.name}.rs`), file);
  }
});
