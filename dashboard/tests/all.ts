/** Runs all tests in one process, so that the flows share one browser and one cluster. */
import { readdirSync } from 'node:fs';

/** The first sees the data before any repair, and the last kills a node. */
const [FIRST, LAST] = ['screens.test.ts', 'outage.test.ts'];

function testsIn(folder: string): string[] {
  const names = readdirSync(new URL(folder, import.meta.url), {
    recursive: true,
    encoding: 'utf8',
  });
  return names.filter((name) => name.endsWith('.test.ts')).sort();
}

const flows = [FIRST, ...testsIn('./').filter((name) => name !== FIRST && name !== LAST), LAST];
for (const name of flows) await import(`./${name}`);
for (const name of testsIn('../src/')) await import(`../src/${name}`);
