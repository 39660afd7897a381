// The files that the unit tests share with the Rust tests of the designer.

import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { BLANK, type Drawing, type Kind, type Lane, type Part } from './drawing';

const FOLDER = new URL('../../../../tests/nodes/tests/dashboard/designer/', import.meta.url);

export type Sketch = Partial<Omit<Part, 'lanes'>> & {
  kind: Kind;
  lanes?: { head?: Sketch; parts: Sketch[] }[];
};

export const sample = (name: string) => readFileSync(new URL(name, FOLDER), 'utf8');

/** Compares `text` with a committed file. `UPDATE_DRAWINGS=1` writes the file. */
export function expectSample(name: string, text: string): void {
  if (process.env.UPDATE_DRAWINGS) writeFileSync(new URL(name, FOLDER), text);
  assert.equal(text, sample(name));
}

let id = 1000;

export function part(sketch: Sketch): Part {
  const lanes = (sketch.lanes ?? []).map(({ head, parts }): Lane => ({
    head: head && part(head),
    parts: parts.map(part),
  }));
  return { ...BLANK, ...sketch, id: ++id, lanes };
}

export function drawing(name: string, parts: Sketch[]): Drawing {
  return { name, body: { parts: parts.map(part) } };
}
