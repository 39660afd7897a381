import { grouped } from '../../lib/grouped';
import type { Schemas } from '../../lib/view';

/** A viewer gets no stream, error or cause, and no id of a send. */
export type Letter = Schemas['CatgaLetter'];

/** The dead letters of one source that have the same cause. A viewer gets no causes, and so groups by message. */
export interface Group {
  key: string;
  kind: string;
  source: string;
  /** Null for all further causes of the source, which the node has not told apart. */
  cause: string | null;
  count: number;
  /** The events that wait behind them. */
  waiting: number;
  /** How many may have a running attempt, and how many have a discard that is recorded and waits. */
  running: number;
  discarding: number;
  /** True if a retry or a discard would wait. */
  held: boolean;
  /** Its members, unless the node has only counted them. */
  letters?: Letter[];
  /** For a counted group: the time of its latest failure, and the other causes of its source. */
  counted?: { last: string | null | undefined; otherCauses: string[] };
}

const causeOf = (letter: Letter) => letter.cause ?? letter.message;
const keyOf = (kind: string, source: string, cause: string | null) =>
  JSON.stringify([kind, source, cause]);

export function groupsOf(all: readonly Letter[]): Group[] {
  const groups = grouped(all, (letter) => keyOf(letter.kind, letter.source, causeOf(letter)));
  return groups.flatMap(([key, letters]) => {
    const [first] = letters;
    if (!first) return [];
    const { kind, source } = first;
    const waiting = letters.reduce((sum, letter) => sum + letter.waiting, 0);
    return {
      key,
      kind,
      source,
      cause: causeOf(first),
      count: letters.length,
      waiting,
      running: letters.filter((letter) => letter.running && !letter.discarding).length,
      discarding: letters.filter((letter) => letter.discarding).length,
      held: letters.some((letter) => letter.held),
      letters,
    };
  });
}

/** The groups that the node has counted, for more dead letters than a page has. */
export function countedGroups(all: readonly Schemas['CatgaLetterGroup'][]): Group[] {
  return all.map(
    ({ kind, source, cause = null, count, waiting, last, retrying, discarding, held }) => {
      const otherCauses = all
        .filter((other) => other.kind === kind && other.source === source && other.cause !== cause)
        .flatMap((other) => other.cause ?? []);
      const key = keyOf(kind, source, cause);
      return {
        key,
        kind,
        source,
        cause,
        count,
        waiting,
        running: retrying,
        discarding,
        held,
        counted: { last, otherCauses },
      };
    },
  );
}

/** True if the node has counted `letter` in `group`. One that has failed since is not what the operator saw. */
export function isMember({ cause, counted }: Group, letter: Letter): boolean {
  const hasCause =
    cause === null ? !counted?.otherCauses.includes(causeOf(letter)) : causeOf(letter) === cause;
  const isLater = Date.parse(letter.at ?? '') > Date.parse(counted?.last ?? '');
  return hasCause && !isLater;
}

/** The options of the command line that select a counted group, if there are some that select no other. */
export function optionsOf({ kind, source, cause, counted }: Group): string[] | undefined {
  if (!cause) return undefined;
  // `--cause` also selects each cause that contains its text.
  const text = cause.toLowerCase();
  if (counted?.otherCauses.some((other) => other.toLowerCase().includes(text))) return undefined;
  return [`--kind=${kind}`, `--source=${source}`, `--cause=${cause}`];
}
