import { grouped } from '../../lib/grouped';
import type { Schemas } from '../../lib/view';

/** A viewer gets no stream, error or cause. */
export type Letter = Omit<Schemas['Letter'], Data> & Partial<Pick<Schemas['Letter'], Data>>;
type Data = 'stream' | 'error' | 'cause';

/** The dead letters of one subscriber that have the same cause. A viewer gets no causes, and so groups by event. */
export interface Group {
  subscriber: string;
  cause: string;
  letters: Letter[];
  /** The events that wait behind them. */
  waiting: number;
}

export function groupsOf(subscriber: string, all: readonly Letter[]): Group[] {
  return grouped(all, (it) => it.cause ?? it.name).map(([cause, letters]) => ({
    subscriber,
    cause,
    letters,
    waiting: letters.reduce((sum, it) => sum + it.waiting, 0),
  }));
}
