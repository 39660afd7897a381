/** Adds up the frames of a profile: over the nodes, and into the tree of the flame graph. */
import type { Schemas } from '../../lib';
import { sum } from './handlers';

export type Frame = Schemas['CatgaProfileFrame'];

export interface Flame {
  /** Its kind, its name, and `busy` or `waiting`, as far as it is deep. */
  path: string[];
  ms: number;
  children: Flame[];
}

/** One frame for each kind and name. Its node is the one with the longest poll. */
export function merged(frames: Frame[]): Frame[] {
  const all = new Map<string, Frame>();
  for (const frame of frames) {
    const key = `${frame.kind} ${frame.name}`;
    const known = all.get(key);
    const both = { ...(known && known.longestMs > frame.longestMs ? known : frame) };
    for (const field of ['calls', 'polls', 'longPolls', 'busyMs', 'waitingMs'] as const) {
      both[field] = frame[field] + (known?.[field] ?? 0);
    }
    all.set(key, both);
  }
  return [...all.values()];
}

export function flameOf(frames: Frame[], withWaiting: boolean): Flame {
  const ofFrame = ({ kind, name, busyMs, waitingMs }: Frame) =>
    parent(
      [kind, name],
      [
        { path: [kind, name, 'busy'], ms: busyMs, children: [] },
        { path: [kind, name, 'waiting'], ms: withWaiting ? waitingMs : 0, children: [] },
      ],
    );
  const kinds = [...new Set(frames.map((it) => it.kind))];
  const ofKind = (kind: string) =>
    parent([kind], widestFirst(frames.filter((it) => it.kind === kind).map(ofFrame)));
  return parent([], widestFirst(kinds.map(ofKind)));
}

function parent(path: string[], children: Flame[]): Flame {
  return {
    path,
    ms: sum(children.map((it) => it.ms)),
    children: children.filter((it) => it.ms > 0),
  };
}

function widestFirst(flames: Flame[]): Flame[] {
  return flames.sort((one, other) => other.ms - one.ms);
}
