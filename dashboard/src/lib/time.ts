/** The time of the page's node, since the clock of a browser may be wrong. */

/** Smaller differences may be the age of an answer. */
const TOLERANCE = 2000;

let skew = 0;

/** The node's time at the browser's time `local`. */
export function nodeTime(local = Date.now()): number {
  return local + skew;
}

/** Notes that the node's clock showed `time` between the browser's times `asked` and `answered`. */
export function noteNodeTime(time: number, asked: number, answered = Date.now()): void {
  if (time < nodeTime(asked) - TOLERANCE || time > nodeTime(answered) + TOLERANCE)
    skew = time - answered;
}
