import type { Schemas } from '../../lib/view';

export type Page = Schemas['CatgaCauseTree'];
export type Cause = Schemas['CatgaCause'];
export type Effect = Schemas['CatgaCauseEffect'];
export type Filter = 'whole' | 'path' | 'failures';

export interface Row {
  cause: Cause;
  /** For each level down to its own, whether a later row hangs at that level. */
  lines: boolean[];
}

const FAILED = ['failing', 'dead-letter', 'rejected', 'faulted', 'paused', 'stuck'];

/** A subscriber drops an event only if its dead letter is discarded. A program may drop a send that never failed. */
export const hasFailed = ({ kind, state }: Cause): boolean =>
  FAILED.includes(state) || (kind === 'subscriber' && state === 'dropped');

/** The pages of a tree that are read so far. */
export class Tree {
  readonly causes: Map<string, Cause>;
  readonly effects: Map<string, Effect>;

  constructor(
    readonly page: Page,
    former?: Tree,
  ) {
    this.causes = new Map([
      ...(former?.causes ?? []),
      ...page.causes.map((it) => [it.id, it] as const),
    ]);
    this.effects = new Map([
      ...(former?.effects ?? []),
      ...page.effects.map((it) => [it.position, it] as const),
    ]);
  }

  /** Names the command that was asked for. The journal lacks its name unless it had an idempotency key. */
  nameAsked(name: string | undefined) {
    const cause = this.causes.get(this.effects.get(this.page.position)?.cause ?? '');
    if (name && cause?.kind === 'command') cause.name ??= name;
  }

  /** The event with this index in the effect that was asked for; else its first event, or what has recorded it. */
  asked(index?: number): Cause | undefined {
    const { position } = this.page;
    const events = [...this.causes.values()].filter((it) => it.event && it.position === position);
    return (
      events.find((it) => it.event?.index === index) ??
      events[0] ??
      this.causes.get(this.effects.get(position)?.cause ?? '')
    );
  }

  /** `cause` and all above it, up to the root. */
  pathOf(cause: Cause | undefined): Cause[] {
    const path = [];
    for (let at = cause; at; at = this.causes.get(at.parent ?? '')) path.push(at);
    return path;
  }

  /** The effect that stands for a cause. A saga is shown by its beginning. */
  effectOf(cause: Cause): Effect | undefined {
    const isBeginning = (it: Effect) => it.cause === cause.id && it.at === cause.began;
    const first = cause.kind === 'saga' ? [...this.effects.values()].find(isBeginning) : undefined;
    return first ?? this.effects.get(cause.position ?? '');
  }

  rows(filter: Filter, chosen: Cause | undefined): Row[] {
    const all = [...this.causes.values()];
    const ends = filter === 'path' ? [chosen] : all.filter(hasFailed);
    const kept = filter === 'whole' ? undefined : new Set(ends.flatMap((it) => this.pathOf(it)));
    const below = new Map<string | null, Cause[]>();
    for (const cause of all.filter((it) => kept?.has(it) ?? true))
      below
        .set(cause.parent, below.get(cause.parent) ?? [])
        .get(cause.parent)
        ?.push(cause);
    const rows: Row[] = [];
    const stack: Row[] = (below.get(null) ?? []).map((cause) => ({ cause, lines: [] }));
    for (let row = stack.pop(); row; row = stack.pop()) {
      rows.push(row);
      // A long chain of sends goes on without more indentation.
      const lines = row.lines.slice(0, 11);
      for (const [index, cause] of (below.get(row.cause.id) ?? []).reverse().entries())
        stack.push({ cause, lines: [...lines, index > 0] });
    }
    return rows;
  }
}
