import { grouped } from '../../lib/grouped';
import type { Schemas } from '../../lib/view';

/** A viewer gets no stream, error or cause, and no id of a send. */
export type Letter = Schemas['CatgaLetter'];

/** The dead letters of one source that have the same cause. A viewer gets no causes, and so groups by message. */
export interface Group {
  key: string;
  kind: string;
  source: string;
  cause: string;
  letters: Letter[];
  /** The events that wait behind them. */
  waiting: number;
}

const causeOf = (letter: Letter) => letter.cause ?? letter.message;

export function groupsOf(all: readonly Letter[]): Group[] {
  const keyOf = (letter: Letter) => JSON.stringify([letter.kind, letter.source, causeOf(letter)]);
  return grouped(all, keyOf).flatMap(([key, letters]) => {
    const [first] = letters;
    if (!first) return [];
    const waiting = letters.reduce((sum, letter) => sum + letter.waiting, 0);
    return { key, kind: first.kind, source: first.source, cause: causeOf(first), letters, waiting };
  });
}
