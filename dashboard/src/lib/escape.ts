/** Characters that are invisible, or that reorder the text around them. Joiners stay, since scripts and emoji need them. */
export const HIDDEN = /((?![\u200c\u200d])[\p{Cc}\p{Cf}\p{Cs}\p{Zl}\p{Zp}])/gu;

const SHORT: Record<string, string> = { '\n': '\\n', '\r': '\\r', '\t': '\\t' };

/** The escape of one character, as Rust writes it. */
export function escape(character: string): string {
  return SHORT[character] ?? `\\u{${(character.codePointAt(0) ?? 0).toString(16)}}`;
}

/** Shows control and bidirectional characters as escapes. */
export function visible(text: string): string {
  return text.replace(HIDDEN, escape);
}
