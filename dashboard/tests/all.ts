/** Runs all tests in one process, so that the flows share one browser and one cluster. */
import { readdirSync } from 'node:fs';

/** The first sees the data before any repair. The last ones discard the dead letters, and kill a node. */
const FIRST = ['screens.test.ts'];
const LAST = ['deliveries.test.ts', 'outage.test.ts'];

function testsIn(folder: string): string[] {
  const names = readdirSync(new URL(folder, import.meta.url), {
    recursive: true,
    encoding: 'utf8',
  });
  return names.filter((name) => name.endsWith('.test.ts')).sort();
}

const others = testsIn('./').filter((name) => !FIRST.includes(name) && !LAST.includes(name));
for (const name of [...FIRST, ...others, ...LAST]) await import(`./${name}`);
for (const name of testsIn('../src/')) await import(`../src/${name}`);
