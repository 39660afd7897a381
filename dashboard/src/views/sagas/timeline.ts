/** The rows of a run's timeline, and a scale of time that folds long waits. */
import type { SagaRun, Selected, Step } from './run';

export interface Row extends Selected {
  of: Step;
  began: number;
  ended: number;
  /** Until when its attempts failed. */
  failedUntil: number | undefined;
}

export interface Scale {
  /** The place of a time, from 0 to 1. */
  at: (time: number) => number;
  began: number;
  ended: number;
  folds: { began: number; ended: number }[];
}

/** A gap between two times is folded if it is this long, and this many times as long as all shorter gaps together. */
const FOLD_MS = 1000;
const FOLD_RATIO = 4;
/** The share of the width for one fold, and for all. */
const FOLD_SHARE = 0.16;
const FOLDS_SHARE = 0.6;

/** The steps, and then the compensations that have begun. What has not ended lasts until `now`, or the block. */
export function rowsOf(run: SagaRun, now: number): Row[] {
  const row = (
    of: Step,
    step: number,
    compensation: boolean,
    from: string,
    to: string | null | undefined,
  ): Row => {
    const [began, end] = [Date.parse(from), to ?? run.blocked];
    const ended = Math.max(began, end ? Date.parse(end) : now);
    const failures = compensation ? of.compensationFailures : of.failures;
    const retried = failures?.retried ? Date.parse(failures.retried) : ended;
    return {
      of,
      step,
      compensation,
      began,
      ended,
      failedUntil: failures ? Math.min(Math.max(began, retried), ended) : undefined,
    };
  };
  const steps = run.steps.map((it, index) =>
    row(
      it,
      index,
      false,
      it.began,
      it.state === 'open' ? null : (it.ended ?? it.abandoned ?? it.began),
    ),
  );
  const undone = run.steps.flatMap((it, index) =>
    it.compensationBegan ? [row(it, index, true, it.compensationBegan, it.compensationEnded)] : [],
  );
  return [...steps, ...undone.reverse()];
}

export function scaleOf(
  spans: Pick<Row, 'began' | 'ended' | 'failedUntil'>[],
  isFolded: boolean,
): Scale {
  const times = Float64Array.from(
    new Set(spans.flatMap((it) => [it.began, it.failedUntil ?? it.began, it.ended])),
  ).sort();
  const gaps = Array.from(times.subarray(1), (time, index) => time - (times[index] ?? time));
  let [shown, shortestFold] = [0, Infinity];
  for (const gap of Float64Array.from(gaps).sort()) {
    if (isFolded && gap >= FOLD_MS && gap > FOLD_RATIO * shown && shown > 0) {
      shortestFold = gap;
      break;
    }
    shown += gap;
  }
  const folds = gaps.flatMap((gap, index) =>
    gap >= shortestFold ? [{ began: times[index] ?? 0, ended: times[index + 1] ?? 0 }] : [],
  );
  const fold = Math.min(FOLD_SHARE, FOLDS_SHARE / folds.length);
  const places = new Map<number, number>();
  let place = 0;
  gaps.forEach((gap, index) => {
    place += gap >= shortestFold ? fold : (gap / shown) * (1 - fold * folds.length);
    places.set(times[index + 1] ?? 0, place);
  });
  return {
    at: (time) => places.get(time) ?? 0,
    began: times[0] ?? 0,
    ended: times.at(-1) ?? 0,
    folds,
  };
}
