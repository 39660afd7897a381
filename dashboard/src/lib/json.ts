import { isSafeNumber, LosslessNumber } from 'lossless-json';

/** A number whose digits a double cannot hold. `String` gives all of them; arithmetic rounds. */
export class Exact extends LosslessNumber {
  override valueOf(): number {
    return Number(this.value);
  }
}

/** Matches every number that a double could round, and some text that is no number. */
const MAY_ROUND = /[\d.]{16}|\d[eE][+-]?\d{3}/;

const TEXT_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Leaves the parsing to the browser, which is faster than the library. */
export function parseJson(text: string): unknown {
  if (!MAY_ROUND.test(text)) return JSON.parse(text);
  const mark = `exact ${crypto.getRandomValues(new Uint32Array(4)).join()} `;
  const marked = text.replace(TEXT_OR_NUMBER, (token) =>
    token.startsWith('"') || keepsDigits(token) ? token : `"${mark}${token}"`,
  );
  return JSON.parse(marked, (_, value: unknown) =>
    typeof value === 'string' && value.startsWith(mark)
      ? new Exact(value.slice(mark.length))
      : value,
  );
}

function keepsDigits(digits: string): boolean {
  return /^-?\d+$/.test(digits) ? Number.isSafeInteger(Number(digits)) : isSafeNumber(digits);
}

/** As `JSON.stringify`, with all digits. The library's own would trust a field `isLosslessNumber` of the data. */
export function stringifyJson(value: unknown, indent = 0, depth = 0): string {
  if (value instanceof Exact) return value.value;
  if (typeof value !== 'object' || value === null) return JSON.stringify(value ?? null);
  const inner = (item: unknown) => stringifyJson(item, indent, depth + 1);
  const line = (level: number) => (indent ? `\n${' '.repeat(indent * level)}` : '');
  const items = Array.isArray(value)
    ? value.map(inner)
    : Object.entries(value)
        .filter(([, item]) => item !== undefined)
        .map(([key, item]) => `${JSON.stringify(key)}:${indent ? ' ' : ''}${inner(item)}`);
  const body = items.length ? items.map((item) => line(depth + 1) + item).join() + line(depth) : '';
  return Array.isArray(value) ? `[${body}]` : `{${body}}`;
}
