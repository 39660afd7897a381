// The drawing of a saga: a tree of parts in lanes, and the changes that the designer makes to it.

/** The parts of the palette. */
export const STEPS = ['call', 'command', 'child', 'wait', 'timer'] as const;
export const FLOWS = ['all', 'first', 'if', 'loop', 'keep', 'return', 'code'] as const;
/** The parts that only the outline of an existing saga has. */
const READ = ['match', 'again', 'compensate', 'deadline', 'jump', 'block'] as const;
export const KINDS = [...STEPS, ...FLOWS, ...READ];
export type Kind = (typeof KINDS)[number];

/** `try_join5` is the widest join of `futures-util`. */
export const LANES_MAX = 5;

/** What the user can change of a part. An empty text is left out, or generated. */
export interface Fields {
  name: string;
  /** `name` is a Rust expression. */
  isKey: boolean;
  /** Rust, or the duration of a timer. */
  code: string;
  event: string;
  /** The name of a command in a new saga, and Rust in an existing one. */
  compensation: string;
  within: string;
  /** The step leaves nothing to compensate. */
  isHarmless: boolean;
  /** The command has no rejections. */
  isInfallible: boolean;
}

export interface Part extends Fields {
  id: number;
  kind: Kind;
  lanes: Lane[];
  /** The step whose result an `if`, a `match` or a `return` uses. */
  head?: Part;
  /** The name under which running sagas may have recorded the step. */
  released?: string;
  origin?: Origin;
}

export interface Lane {
  parts: Part[];
  /** The step that must end first for this lane to run. */
  head?: Part;
  label?: string;
  origin?: LaneOrigin;
}

/** Text, or the place of a lane, of a head (-1 for the part's own) or of the editable code. */
export type Piece = string | { lane: number } | { head: number } | { edit: string };

/** The text that a part has in an existing function. */
export interface Origin {
  pieces: Piece[];
  /** The space and the comments before it, and the comment at the end of its last line. */
  lead: string;
  trail: string;
  indent: string;
  fields: Fields;
  method: string;
  isDetached: boolean;
  /** Without a semicolon: its value is `()`, an `Answer` of a step, or one that must stay last. */
  tail?: 'unit' | 'answer' | 'last';
}

export interface LaneOrigin {
  form: string;
  /** The parts that it had. */
  ids: number[];
  /** The text after them. */
  rest: string;
  indent: string;
}

export interface Existing {
  saga: string;
  error: string;
  /** Null if the compiler gave none: the drawing is then read-only. */
  text: string | null;
  isCut: boolean;
  /** The text before the body's first statement. */
  opening: string;
}

export interface Drawing {
  /** The name of the saga's command. */
  name: string;
  body: Lane;
  existing?: Existing;
}

/** A place between parts: in a lane of the part `owner`, or in the body if that is 0. */
export interface Place {
  owner: number;
  lane: number;
  index: number;
}

export const BLANK: Fields = {
  name: '',
  isKey: false,
  code: '',
  event: '',
  compensation: '',
  within: '',
  isHarmless: false,
  isInfallible: false,
};

export const isStep = (part: Part) => STEPS.some((kind) => kind === part.kind);
/** True for the steps that act, and may be rejected. */
export const isAction = (part: Part) => ['call', 'command', 'child'].includes(part.kind);
export const leaves = (part?: Part) => ['return', 'again', 'jump'].includes(part?.kind ?? '');

export function isChanged(part: Part): boolean {
  const fields = Object.keys(BLANK) as (keyof Fields)[];
  return fields.some((field) => part[field] !== part.origin?.fields[field]);
}

/** `part` and all parts in it, in the order of the drawing. */
export function within(part: Part): Part[] {
  return [part, ...(part.head ? within(part.head) : []), ...part.lanes.flatMap(partsOf)];
}

export function partsOf(lane: Lane): Part[] {
  return [...(lane.head ? [lane.head] : []), ...lane.parts].flatMap(within);
}

export function find(drawing: Drawing, id: number | undefined): Part | undefined {
  return partsOf(drawing.body).find((part) => part.id === id);
}

export function laneAt(drawing: Drawing, place: Place): Lane | undefined {
  return place.owner === 0 ? drawing.body : find(drawing, place.owner)?.lanes[place.lane];
}

/** The place before a part. A head has none. */
export function placeOf(drawing: Drawing, id: number): Place | undefined {
  const lanes = partsOf(drawing.body).flatMap((part) =>
    part.lanes.map((lane, number) => ({ owner: part.id, lane: number, parts: lane.parts })),
  );
  for (const { owner, lane, parts } of [{ owner: 0, lane: 0, ...drawing.body }, ...lanes]) {
    const index = parts.findIndex((part) => part.id === id);
    if (index >= 0) return { owner, lane, index };
  }
  return undefined;
}

/** Whether a part at `index` of the lane would have a place in the code, and could run. */
export function isOpen(lane: Lane, index: number): boolean {
  const before = lane.parts[index - 1];
  return lane.origin?.form !== 'fixed' && !leaves(before) && before?.origin?.tail !== 'last';
}

/** False for a head, and for a part that gives the value of its lane. */
export function isMovable(drawing: Drawing, part: Part): boolean {
  return (part.origin?.tail ?? 'unit') === 'unit' && placeOf(drawing, part.id) !== undefined;
}

/** A new part, with a name that no other has. `label` gives the names in the user's language. */
export function create(drawing: Drawing, kind: Kind, label: (kind: Kind) => string): Part {
  const others = partsOf(drawing.body);
  let id = Math.max(0, ...others.map((part) => part.id), ...originalIds(drawing));
  const make = (kind: Kind, more: Partial<Part> = {}): Part => {
    const part: Part = { ...BLANK, id: ++id, kind, lanes: [], ...more };
    if (isStep(part) || (!drawing.existing && ['if', 'loop', 'return'].includes(kind))) {
      part.name = label(kind);
      for (let n = 2; others.some((other) => other.name === part.name); n++) {
        part.name = `${label(kind)} ${n}`;
      }
    }
    return part;
  };
  const lane = (): Lane => ({ parts: [] });
  switch (kind) {
    case 'timer':
      return make(kind, { code: '1 h' });
    case 'all':
    case 'if':
      return make(kind, { lanes: [lane(), lane()] });
    case 'loop':
      return make(kind, { lanes: [lane()] });
    case 'first': {
      const event = { head: make('wait'), parts: [] };
      const term = { head: make('timer', { code: '48 h' }), parts: [make('return')] };
      return make(kind, { lanes: [event, term] });
    }
    default:
      return make(kind);
  }
}

/** A lane compares ids to learn whether it has changed, so those of removed parts stay taken. */
function originalIds(drawing: Drawing): number[] {
  const lanes = [drawing.body, ...partsOf(drawing.body).flatMap((part) => part.lanes)];
  return lanes.flatMap((lane) => lane.origin?.ids ?? []);
}

export function insert(drawing: Drawing, place: Place, part: Part): void {
  laneAt(drawing, place)?.parts.splice(place.index, 0, part);
}

export function remove(drawing: Drawing, id: number): void {
  const place = placeOf(drawing, id);
  if (place) laneAt(drawing, place)?.parts.splice(place.index, 1);
}

/** Moves a part, unless `to` is inside of it. */
export function move(drawing: Drawing, id: number, to: Place): void {
  const [part, from] = [find(drawing, id), placeOf(drawing, id)];
  if (!part || !from || within(part).some((inner) => inner.id === to.owner)) return;
  const isLater = from.owner === to.owner && from.lane === to.lane && from.index < to.index;
  remove(drawing, id);
  insert(drawing, { ...to, index: to.index - Number(isLater) }, part);
}

/** False if each way through the lane ends the function, or leaves its loop. */
export function goesOn(lane: Lane): boolean {
  const last = lane.parts.at(-1);
  if (!last || !['if', 'match', 'first'].includes(last.kind)) return !leaves(last);
  return last.lanes.some(goesOn);
}
