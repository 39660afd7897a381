// Prepares code for display: its lines, their colours, and their difference from another text.

import { CLOSE, OPEN } from './writer';

export interface Line {
  text: string;
  isChosen?: boolean;
  change?: 'added' | 'removed';
}

/** Beyond this many pairs of lines, a difference shows all between its common ends as changed. */
const PAIRS_MAX = 4_000_000;

/** The lines of `code` without the indent of the first, and which of them the chosen part has. */
export function linesOf(code: string): Line[] {
  const indent = /^[ \t]*/.exec(code)?.[0] ?? '';
  let isInside = false;
  return code.split('\n').map((line) => {
    const isChosen = isInside || line.includes(OPEN);
    isInside = isChosen && !line.includes(CLOSE);
    const text = line.replace(OPEN, '').replace(CLOSE, '');
    return { text: text.startsWith(indent) ? text.slice(indent.length) : text, isChosen };
  });
}

/** All lines of both, with those marked that are not in their longest common subsequence. */
export function difference(old: Line[], now: Line[]): Line[] {
  const same = (i: number, j: number) =>
    i < old.length && j < now.length && old.at(i)?.text === now.at(j)?.text;
  const shorter = Math.min(old.length, now.length);
  let [start, end] = [0, 0];
  while (start < shorter && same(start, start)) start++;
  while (start + end < shorter && same(-1 - end, -1 - end)) end++;
  const [rows, columns] = [old.length - start - end, now.length - start - end];
  const isSmall = rows * columns <= PAIRS_MAX;
  const lengths = new Uint16Array(isSmall ? (rows + 1) * (columns + 1) : 0);
  const at = (i: number, j: number) => lengths[i * (columns + 1) + j] ?? 0;
  for (let i = rows - 1; isSmall && i >= 0; i--) {
    for (let j = columns - 1; j >= 0; j--) {
      const best = same(start + i, start + j)
        ? at(i + 1, j + 1) + 1
        : Math.max(at(i + 1, j), at(i, j + 1));
      lengths[i * (columns + 1) + j] = best;
    }
  }
  const lines = now.slice(0, start);
  for (let [i, j] = [0, 0]; i < rows || j < columns;) {
    const [before = { text: '' }, after = { text: '' }] = [old[start + i], now[start + j]];
    if (i < rows && j < columns && before.text === after.text) {
      lines.push(after);
      [i, j] = [i + 1, j + 1];
    } else if (i < rows && (j === columns || at(i + 1, j) >= at(i, j + 1))) {
      lines.push({ ...before, change: 'removed' });
      i++;
    } else {
      lines.push({ ...after, change: 'added' });
      j++;
    }
  }
  return [...lines, ...now.slice(now.length - end)];
}

const TOKEN =
  /(?<comment>\/\/.*|\/\*.*?\*\/)|(?<string>"(?:\\.|[^"\\])*")|(?<number>\b\d[\d_]*\b)|(?<type>\b[A-Z]\w*)|(?<keyword>\b(?:as|async|await|break|continue|crate|else|enum|false|fn|for|if|impl|in|let|loop|match|mod|move|mut|pub|return|self|struct|super|true|use|while)\b)|\w+|[^\w"/]+|./gu;

/** The pieces of a line, each with the class of its colour. */
export function coloured(line: string): { text: string; kind?: string }[] {
  const pieces: { text: string; kind?: string }[] = [];
  for (const { 0: text, groups = {} } of line.matchAll(TOKEN)) {
    const [kind, last] = [Object.keys(groups).find((kind) => groups[kind]), pieces.at(-1)];
    if (last && last.kind === kind) last.text += text;
    else pieces.push({ text, kind });
  }
  return pieces;
}
