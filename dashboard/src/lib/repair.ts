import { change, type Query } from './client';
import { Changed } from './jobs';
import { Problem } from './problem';

/**
 * Sends a change that names what the operator saw. If that has changed or is gone, the repair has not failed: a
 * colleague may have been first, or the browser may have sent the request twice.
 */
export async function repair(method: 'POST' | 'DELETE', path: string, seen: Query) {
  try {
    return await change(method, path, seen);
  } catch (error) {
    const { code, detail } = Problem.from(error);
    if (['wrong-state', 'not-found', 'contention'].includes(code)) return new Changed(detail);
    throw error;
  }
}
