// Finds what the compiler would not: mistakes that show only when a saga runs.

import { isAction, isStep, leaves, partsOf, within } from './drawing';
import type { Drawing, Lane, Part } from './drawing';
import { labelOf } from './faultTests';
import { millis } from './rust';

export interface Check {
  code:
    | 'uncompensated'
    | 'unanswered'
    | 'endless'
    | 'equalNames'
    | 'repeatedName'
    | 'renamed'
    | 'renamedId'
    | 'changedInput'
    | 'unnamed'
    | 'longName'
    | 'duration'
    | 'needsCode'
    | 'unreachable';
  /** The code does not compile, or the saga pauses. */
  isError: boolean;
  part?: Part;
  name?: string;
}

/** Of the 512 bytes of a name, the rest is for the turns of loops. */
const NAME_BYTES_MAX = 450;

const canFail = (part: Part) =>
  isAction(part) ||
  ['wait', 'block'].includes(part.kind) ||
  (part.kind === 'return' && !part.code.startsWith('Ok'));

/** The steps after which the saga can fail before a `keep`. */
function exposed(body: Lane): Set<Part> {
  const found = new Set<Part>();
  const walk = (lane: Lane, after: boolean): boolean => {
    for (const part of [...(lane.head ? [lane.head] : []), ...lane.parts].reverse()) {
      if (part.kind === 'keep' || leaves(part)) after = false;
      const later = after;
      const ends = part.lanes.map((own) => {
        const others = part.lanes.filter((other) => other !== own);
        const beside = { all: others, loop: [own] }[part.kind as string] ?? [];
        return walk(own, later || beside.flatMap(partsOf).some(canFail));
      });
      if (ends.length > 0) after = ends.some(Boolean);
      for (const step of part.head ? [part.head, part] : [part]) {
        if (after) found.add(step);
        after ||= canFail(step);
      }
    }
    return after;
  };
  walk(body, false);
  return found;
}

/** The names in the calls of `saga.id`. */
function ids(code: string): string[] {
  return [...code.matchAll(/\.id(?:::<\w+>)?\(\s*&?\(?\s*"((?:\\.|[^"\\])*)"/g)].map(
    ([, id = '']) => id,
  );
}

/** `code` is the function of the drawing. Errors come first. */
export function checksOf(drawing: Drawing, code: string): Check[] {
  const { body, existing } = drawing;
  const [parts, found] = [partsOf(body), [] as Check[]];
  const atRisk = exposed(body);
  const lanes = [body, ...parts.flatMap((part) => part.lanes)];
  const hasDeadline = parts.some((part) => part.kind === 'deadline');
  const looped = new Set(parts.filter((part) => part.kind === 'loop').flatMap(within));
  const ended = new Set(
    parts
      .filter(({ lanes }) =>
        lanes.some(({ head }) => head && (head.kind !== 'wait' || head.within)),
      )
      .flatMap(({ lanes }) => lanes.map(({ head }) => head)),
  );
  // Only one lane of a choice runs, so its lanes may share names.
  const choices = parts.filter(({ kind }) => ['if', 'match', 'first'].includes(kind));
  const laneOf = (choice: Part, step: Part) =>
    choice.lanes.findIndex((lane) => lane.parts.flatMap(within).includes(step));
  const exclude = (a: Part, b: Part) =>
    choices.some(
      (one) => Math.min(laneOf(one, a), laneOf(one, b)) >= 0 && laneOf(one, a) !== laneOf(one, b),
    );

  for (const [index, part] of parts.entries()) {
    const { kind, name, origin } = part;
    const note = (code: Check['code'], isError: boolean, applies: boolean) => {
      if (applies) found.push({ code, isError, part });
    };
    if (isAction(part) && !part.compensation.trim() && !part.isHarmless) {
      note('uncompensated', false, atRisk.has(part) && (kind === 'call' || !existing));
      note('unanswered', false, !atRisk.has(part) && !existing);
    }
    note(
      'endless',
      false,
      kind === 'wait' && !part.within.trim() && !ended.has(part) && !hasDeadline,
    );
    note(
      'unreachable',
      false,
      lanes.some((lane) => leaves(lane.parts[lane.parts.indexOf(part) - 1])),
    );
    const needsCode = ['command', 'child', 'wait', 'timer', 'if', 'loop', 'return'].includes(kind);
    const lacksCode = !part.code.trim() || (kind === 'wait' && !origin && !part.event.trim());
    note('needsCode', true, existing !== undefined && needsCode && lacksCode);
    if (!isStep(part)) continue;
    const twin = (other: Part) => isStep(other) && other.name === name && !exclude(other, part);
    const times = [
      ...(kind === 'timer' ? [part.code] : []),
      ...(part.within.trim() ? [part.within] : []),
    ];
    const isTime = (text: string) =>
      millis(text) || (existing && !/^\s*\d[\d.,]*\s*\w*\s*$/.test(text));
    note('unnamed', true, name === '' && (kind === 'call' || !existing));
    note('longName', true, new TextEncoder().encode(labelOf(name)).length > NAME_BYTES_MAX);
    note('equalNames', true, name !== '' && parts.slice(0, index).some(twin));
    note(
      'repeatedName',
      true,
      existing !== undefined && name !== '' && !part.isKey && looped.has(part) && !origin,
    );
    note('duration', true, !times.every(isTime));
    note('renamed', false, Boolean(part.released) && part.released !== name);
    note('changedInput', false, origin?.fields.name === '' && origin.fields.code !== part.code);
  }
  const now = ids(code);
  for (const name of new Set(ids(existing?.text ?? ''))) {
    if (!now.includes(name)) found.push({ code: 'renamedId', isError: false, name });
  }
  return found.sort((a, b) => Number(b.isError) - Number(a.isError));
}
