import type { Resource } from '../../lib';
import type { Schemas } from '../../lib/view';

export type Kind = 'schedule' | 'subscriber' | 'send';

export interface PauseList {
  items: (Schemas['CatgaPause'] & { kind: Kind })[];
}

export type Pauses = Resource<PauseList>;

export function isPaused(pauses: Pauses | undefined, kind: Kind, name: string): boolean {
  return pauses?.data?.items.some((it) => it.kind === kind && it.name === name) ?? false;
}
