import english from '../texts/en.json';
import { visible } from './escape';
import { FINDINGS } from './findings';
import type { Exact } from './json';

type English = typeof english;

/** `OBJECT.key` of `en.json`. */
export type TextKey = { [O in keyof English]: `${O}.${keyof English[O] & string}` }[keyof English];

export type Params = Record<string, string | number | boolean | Exact | null | undefined>;

/** A sentence, or its plural forms, which the parameter `count` selects. */
type Template = string | Partial<Record<Intl.LDMLPluralRule, string>>;

export type Texts = Record<string, Record<string, Template>>;

/** The pseudo-language, which brackets each translated text so that a test finds the others. */
export const PSEUDO = 'en-XA';

const templates = new Map<string, Template>(
  FINDINGS.map(({ code, title }) => [`overview.finding.${code}`, title]),
);
let tag = 'en';
let plurals = new Intl.PluralRules(tag);
let numbers = new Intl.NumberFormat(tag);

/** Selects a language. English stands in for the texts that it lacks. */
export function useLanguage(language: string, texts: Texts): void {
  tag = language;
  plurals = new Intl.PluralRules(tag);
  numbers = new Intl.NumberFormat(tag, { maximumFractionDigits: 2 });
  for (const [object, entries] of [english as Texts, texts].flatMap((it) => Object.entries(it))) {
    for (const [key, template] of Object.entries(entries))
      templates.set(`${object}.${key}`, template);
  }
}
useLanguage(tag, {});

export function language(): string {
  return tag;
}

/** Marks `text` as translated. */
export function translated(text: string): string {
  return tag === PSEUDO ? `⟦${text}⟧` : text;
}

export function hasText(key: string): key is TextKey {
  return templates.has(key);
}

export interface Part {
  text: string;
  bold: boolean;
  code: boolean;
}

/** Splits a text at the `*` and backticks of its template. Those in parameters stay as they are. */
export function parts(key: TextKey, params: Params = {}): Part[] {
  const found: Part[] = [];
  let [bold, code] = [false, false];
  for (const piece of translated(template(key, params)).split(/([*`])/)) {
    if (piece === '`') code = !code;
    else if (piece === '*' && !code) bold = !bold;
    else if (piece) found.push({ text: fill(piece, params), bold, code });
  }
  return found;
}

export function t(key: TextKey, params: Params = {}): string {
  return parts(key, params)
    .map((part) => part.text)
    .join('');
}

/** The text of a code from a node, or the node's English `sentence` if this build lacks the text or a parameter. */
export function tOr(key: string, params: Params, sentence: string): string {
  if (!hasText(key)) return visible(sentence);
  const names = Array.from(template(key, params).matchAll(PARAMETER), ([, name = '']) => name);
  return names.every((name) => name in params) ? t(key, params) : visible(sentence);
}

const PARAMETER = /\{(\w+)\}/g;

function template(key: string, { count }: Params): string {
  const found = templates.get(key) ?? key;
  return typeof found === 'string'
    ? found
    : (found[plurals.select(Number(count))] ?? found.other ?? key);
}

function fill(piece: string, params: Params): string {
  return piece.replace(PARAMETER, (whole, name: string) => {
    if (!(name in params)) return whole;
    const value = params[name];
    return typeof value === 'number' ? numbers.format(value) : visible(String(value ?? '–'));
  });
}
