import type { Schemas } from '../../lib/view';

type Failure = Schemas['CatgaSlowCommand'];

/** The failures of a route that have one cause, on all nodes. */
export interface Cause {
  key: string;
  count: number;
  nodes: string[];
  /** The newest of them. */
  last: Failure;
}

/**
 * Joins the failures that the nodes list, and puts the newest cause first.
 * A viewer gets no texts, so its failures are joined by their codes.
 */
export function causesOf(failures: readonly Failure[]): Cause[] {
  const causes = new Map<string, Cause>();
  for (const failure of [...failures].sort((one, other) => other.atMs - one.atMs)) {
    const key = JSON.stringify([failure.fault, failure.cause ?? failure.error]);
    const cause = causes.get(key) ?? { key, count: 0, nodes: [], last: failure };
    causes.set(key, cause);
    cause.count += failure.count ?? 1;
    cause.nodes = [...new Set([...cause.nodes, failure.node])].sort();
  }
  return [...causes.values()];
}
