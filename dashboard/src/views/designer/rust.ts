// Writes Rust: names, literals, durations, and the layout of rustfmt with small heuristics at "Max".

const WIDTH = 100;
export const STEP = '    ';

const KEYWORDS = `abstract as async await become box break const continue crate do dyn else enum
  extern false final fn for gen if impl in let loop macro match mod move mut override priv pub ref
  return self static struct super trait true try type typeof unsafe unsized use virtual where while
  yield Self`.split(/\s+/);

/** The ASCII words of a name, few enough for the lines that have them. */
export function words(name: string): string[] {
  const plain = name.normalize('NFKD').replace(/\p{M}/gu, '');
  const parted = plain.replace(/([a-z])([A-Z])/g, '$1 $2').toLowerCase();
  const all: string[] = parted.match(/[a-z0-9]+/g) ?? [];
  while (all.length > 1 && all.join('_').length > 20) all.pop();
  return all.map((word) => word.slice(0, 20));
}

export const snake = (words: string[]) => words.join('_');
export const kebab = (words: string[]) => words.join('-');
export const pascal = (words: string[]) =>
  words.map((word) => word.charAt(0).toUpperCase() + word.slice(1)).join('');

/** Gives valid and distinct identifiers of one namespace. */
export class Namespace {
  readonly #join: (words: string[]) => string;
  readonly #reserved: Set<string>;
  readonly #given = new Map<string, string>();

  constructor(join: (words: string[]) => string, reserved: string[] = []) {
    this.#join = join;
    this.#reserved = new Set([...KEYWORDS, ...reserved]);
  }

  /** The identifier of `key`. The word `noun` completes a name that is none by itself. */
  of(key: string, name: string[], noun = 'step'): string {
    const known = this.#given.get(key);
    if (known) return known;
    let base = /^[a-z]/.test(name[0] ?? '') ? name : [noun, ...name];
    if (this.#reserved.has(this.#join(base))) base = [...base, noun];
    const taken = new Set([...this.#reserved, ...this.#given.values()]);
    let identifier = this.#join(base);
    for (let n = 2; taken.has(identifier); n++) identifier = this.#join([...base, String(n)]);
    this.#given.set(key, identifier);
    return identifier;
  }
}

export function literal(text: string): string {
  const escaped = text
    .replace(/\p{Cs}/gu, '\ufffd')
    .replace(/["\\]/g, '\\$&')
    .replace(/[\p{C}\u2028\u2029]/gu, (char) => `\\u{${char.codePointAt(0)?.toString(16)}}`);
  return `"${escaped}"`;
}

/** True if `word` is in the code, outside of its strings and comments. */
export function mentions(code: string, word: string): boolean {
  return new RegExp(`\\b${word}\\b`).test(code.replace(/"(?:\\.|[^"\\])*"|\/\/.*/g, ''));
}

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

const UNITS: [RegExp, number][] = [
  [/^(ms|millis|milliseconds?)$/, 1],
  [/^(s|secs?|seconds?)$/, 1000],
  [/^(m|mins?|minutes?)$/, MINUTE],
  [/^(h|hours?)$/, HOUR],
  [/^(d|days?)$/, DAY],
  [/^(w|weeks?)$/, 7 * DAY],
];

/** The milliseconds of a text such as "48 h" or "2 days", up to the 100 years that a timer may have. */
export function millis(text: string): number | undefined {
  const [, count, unit] = /^(\d+)\s*([a-z]+)$/.exec(text.trim().toLowerCase()) ?? [];
  const total = Number(count) * (UNITS.find(([names]) => names.test(unit ?? ''))?.[1] ?? NaN);
  return total > 0 && total <= 100 * 365 * DAY ? total : undefined;
}

/** The constructor of `Duration` for a number of milliseconds. */
export function duration(total: number): string {
  if (total > 2 * DAY && total % DAY === 0) return `from_hours(${total / DAY} * 24)`;
  if (total % HOUR === 0) return `from_hours(${total / HOUR})`;
  if (total % MINUTE === 0) return `from_mins(${total / MINUTE})`;
  return total % 1000 === 0 ? `from_secs(${total / 1000})` : `from_millis(${total})`;
}

/** `Duration::from_hours(48)` as "48 h". Other code stays as it is. */
export function readable(code: string): string {
  const [, unit, count] =
    /^(?:std::time::)?Duration::from_(millis|secs|mins|hours)\((\d+)\)$/.exec(code) ?? [];
  const text = `${count} ${{ millis: 'ms', secs: 's', mins: 'min', hours: 'h' }[unit ?? '']}`;
  return millis(text) ? text : code;
}

/** Whether `line` fits after `indent`. Wide characters count twice. */
export function fits(indent: string, line: string): boolean {
  const wide = line.match(/[\u2e80-\ud7a3\uff00-\uff60]/g)?.length ?? 0;
  return !line.includes('\n') && indent.length + line.length + wide <= WIDTH;
}

/** `prefix`, and then method calls on `root`. Like all code here, its first line has no indent. */
export function chain(indent: string, prefix: string, root: string, links: string[]): string {
  const [line, deeper] = [root + links.join(''), `\n${indent}${STEP}`];
  if (fits(indent, prefix + line)) return prefix + line;
  if (prefix.endsWith('= ') && fits(indent + STEP, line)) return prefix.trimEnd() + deeper + line;
  const isShort = (prefix + root).length <= STEP.length;
  return prefix + root + (isShort ? '' : deeper) + links.join(deeper);
}

/** Items between brackets: on one line if that fits, and else each on its own. */
export function list(indent: string, open: string, items: string[], close: string): string {
  const space = open.endsWith('{') ? ' ' : '';
  const line = open + space + items.join(', ') + space + close;
  if (fits(indent, line)) return line;
  return `${open}\n${items.map((item) => `${indent}${STEP}${item},\n`).join('')}${indent}${close}`;
}

/** Braces around statements that were written for one step more than `indent`. */
export function block(indent: string, statements: string[]): string {
  const lines = statements.map((statement) => `\n${indent}${STEP}${statement}`);
  return lines.length > 0 ? `{${lines.join('')}\n${indent}}` : '{}';
}

/** Changes the indent of all lines but the first, unless a string may span them. */
export function shift(code: string, from: string, to: string): string {
  const [first, ...others] = code.split('\n');
  const opens = (line = '') => /"/.test(line.replace(/"(?:\\.|[^"\\])*"|'\\?"'|\/\/.*/g, ''));
  if (from === to || opens(first) || others.some(opens)) return code;
  const moved = (line: string) =>
    line && line.startsWith(from) ? to + line.slice(from.length) : line;
  return [first, ...others.map(moved)].join('\n');
}
