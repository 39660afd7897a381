import { untrack } from 'svelte';
import { cluster, load, type Resource } from '../../lib';
import { jobsOf } from './reports';

/**
 * Follows a question for which the node reads all sends. It asks again when `signal` changes, and otherwise after a
 * millisecond for each send: one may be retried and fail again between two reports.
 */
export function followScan<T>(ask: () => Promise<T>, signal?: () => unknown): Resource<T> {
  let asked = { signal: untrack(() => signal?.()), at: Date.now() };
  const found = load(ask);
  $effect(() => {
    const current = signal?.();
    const jobs = jobsOf(cluster.data);
    const pause = 1000 + (jobs?.deadSends ?? 0) + (jobs?.waitingSends ?? 0);
    const isOld = Date.now() - asked.at > pause && !untrack(() => found.loading);
    if (current === asked.signal && !isOld) return;
    asked = { signal: current, at: Date.now() };
    void found.refresh();
  });
  return found;
}
