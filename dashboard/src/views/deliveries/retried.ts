/** Finds out how a retry has ended. A retried event stays a dead letter until it is delivered, and a send does not. */
import { get, Problem } from '../../lib/client';
import type { Schemas } from '../../lib/view';

/** What was retried, as it was before. */
export type Subject =
  | { id: string; attempts: number }
  | { name: string; version: number | null | undefined; held: boolean };

export type Retried =
  { state: 'waiting' | 'held' | 'ended' } | { state: 'failed' | 'dead'; error: string };

export function subjectOf(letter: Schemas['CatgaLetter']): Subject {
  const { kind, attempts, version, held } = letter;
  const id = letter.id ?? '';
  return kind === 'send' ? { name: id.slice('send:'.length), version, held } : { id, attempts };
}

export async function stateOf(subject: Subject): Promise<Retried> {
  try {
    if ('id' in subject)
      return ofEvent(subject.attempts, await get('/cluster/letters/-', { id: subject.id }));
    return ofSend(subject, await get('/cluster/sends/-', { name: subject.name }));
  } catch (error) {
    if (Problem.from(error).code === 'not-found') return { state: 'ended' };
    throw error;
  }
}

export function ofEvent(attemptsBefore: number, now: Schemas['CatgaLetter']): Retried {
  if (now.attempts > attemptsBefore)
    return { state: now.retrying ? 'failed' : 'dead', error: now.error ?? '' };
  return { state: now.held ? 'held' : 'waiting' };
}

export function ofSend(
  before: Extract<Subject, { name: string }>,
  now: Schemas['CatgaSend'],
): Retried {
  // For the missing name `a/b`, the node answers with the send `a%2Fb` if there is one.
  if (now.name !== before.name) return { state: 'ended' };
  // A retry forgets the failures, so this one is new.
  if (now.lastError != null) return { state: now.due ? 'failed' : 'dead', error: now.lastError };
  // A retried send has no higher version, so this one is its successor under the same name.
  if (Number(now.version) > Number(before.version)) return { state: 'ended' };
  return { state: before.held ? 'held' : 'waiting' };
}
