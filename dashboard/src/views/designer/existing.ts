// Draws an existing saga from its outline, and writes its function again.

import type { Schemas } from '../../lib';
import { BLANK, KINDS, STEPS, type Drawing, type Existing, type Fields } from './drawing';
import type { Lane, Origin, Part, Piece } from './drawing';
import * as rust from './rust';
import { Writer } from './writer';

export type OutlinedSaga = Schemas['CatgaOutlinedSaga'];
type OutlineNode = Schemas['CatgaOutlineNode'];
type OutlineLane = Schemas['CatgaOutlineLane'];
type Range = number[] | null | undefined;

/** What the code around a lane does with its value. */
type Value = 'unit' | 'answer' | 'other';

/** The drawing of `saga`. A command that begins one of `sagas` is drawn as a child. */
export function fromOutline(saga: OutlinedSaga, sagas: OutlinedSaga[]): Drawing | undefined {
  const { outline } = saga;
  if (!outline) return undefined;
  const chars = Array.from(outline.text ?? '');
  const slice = (start = 0, end = chars.length) => chars.slice(start, end).join('');
  const indentAt = (offset = 0) =>
    /^[ \t]*/.exec(slice(chars.lastIndexOf('\n', offset - 1) + 1, offset))?.[0] ?? '';
  const inputs = new Set(sagas.map((saga) => saga.outline?.input));
  let id = 0;

  function part(node: OutlineNode, value: Value): Part {
    const [start = 0, end = 0] = node.at ?? [];
    const lanes = node.lanes ?? [];
    const indent = indentAt(start);
    const code = node.code ?? '';
    const isChild = node.kind === 'command' && inputs.has(/^[\w:]+/.exec(code)?.[0] ?? '');
    const kind = isChild ? 'child' : (KINDS.find((kind) => kind === node.kind) ?? 'block');
    const isClosed = kind === 'code' || kind === 'block';
    const isStep = STEPS.some((step) => step === kind);
    const written = node.edit && !isStep ? rust.shift(slice(...node.edit), indent, '') : code;
    const fields: Fields = {
      ...BLANK,
      name: node.name ?? node.key ?? '',
      isKey: node.key != null,
      code: kind === 'timer' ? rust.readable(code) : written,
      event: node.event ?? '',
      compensation: node.compensation ?? '',
      within: rust.readable(node.within ?? ''),
    };
    const holes: [Range, Piece][] = [
      [node.edit, { edit: slice(...(node.edit ?? [])) }],
      [node.head?.at, { head: -1 }],
      ...lanes.flatMap((lane, index): [Range, Piece][] => [
        [lane.at, { lane: index }],
        [lane.head?.at, { head: index }],
      ]),
    ];
    const pieces: Piece[] = [];
    let offset = start;
    for (const [range, piece] of holes.sort(([a], [b]) => (a?.[0] ?? 0) - (b?.[0] ?? 0))) {
      if (!range) continue;
      pieces.push(slice(offset, range[0]), piece);
      offset = range[1] ?? offset;
    }
    pieces.push(slice(offset, end));

    const text = slice(start, end);
    const opening = slice(start, lanes.find((lane) => lane.at)?.at?.[0]);
    const isBare = kind === 'first' ? /^\s*match\b/m.test(opening) : /^(if|match)\b/.test(text);
    const hasNoElse = lanes.some((lane) => lane.form === 'absent' || lane.form === 'fixed');
    let inner: Value = isBare ? (node.isTail ? value : 'unit') : 'other';
    if (kind === 'loop' || (kind === 'if' && hasNoElse)) inner = 'unit';
    if (kind === 'all') inner = 'answer';
    const isAction = ['call', 'command', 'child'].includes(kind);
    const isAnswer = text.endsWith('.await')
      ? isAction || isClosed
      : isAction && text.endsWith(')');
    const tail = value === 'unit' ? 'unit' : value === 'answer' && isAnswer ? 'answer' : 'last';
    const origin: Origin = {
      pieces,
      lead: '',
      trail: '',
      indent,
      fields,
      method: node.method ?? '',
      isDetached: node.isDetached ?? false,
      tail: node.isTail ? tail : undefined,
    };
    return {
      ...fields,
      id: ++id,
      kind,
      released: fields.name,
      origin,
      head: node.head ? part(node.head, 'other') : undefined,
      lanes: lanes.map((one) => lane(one, inner)),
    };
  }

  function lane(read: OutlineLane, value: Value): Lane {
    const [start = 0, end = 0] = read.at ?? [];
    const nodes = read.nodes ?? [];
    let offset = start;
    const parts = nodes.map((node, index) => {
      const one = part(node, value);
      const [from = 0, to = 0] = node.at ?? [];
      const gap = slice(to, nodes[index + 1]?.at?.[0] ?? end);
      const trail = /^[ \t]*\/\/.*/.exec(gap)?.[0] ?? '';
      if (one.origin) Object.assign(one.origin, { lead: slice(offset, from), trail });
      offset = to + Array.from(trail).length;
      return one;
    });
    // Only a step that gives an `Answer` can become an async block with other steps.
    const isFixed = read.form === 'future' && parts[0]?.origin?.tail !== 'answer';
    return {
      parts,
      label: read.label ?? undefined,
      head: read.head ? part(read.head, 'other') : undefined,
      origin: {
        form: isFixed ? 'fixed' : read.form,
        ids: parts.map((part) => part.id),
        rest: slice(offset, end),
        indent: indentAt(start),
      },
    };
  }

  const existing: Existing = {
    saga: outline.saga,
    error: outline.error ?? 'NoError',
    text: outline.text ?? null,
    isCut: outline.isCut ?? false,
    opening: slice(0, outline.body.at?.[0]),
  };
  return { name: saga.command, body: lane(outline.body, 'answer'), existing };
}

/** The whole function of an existing saga, with the changes of its drawing. */
export function functionOf(body: Lane, existing: Existing, chosen?: number): string {
  const { saga, error, text, opening } = existing;
  if (text === null) return '';
  const defaults = (pattern: string): Record<string, string> => ({
    call: `|| async { Answer::<(), ${error}>::Ok(()) }`,
    loop: `for ${pattern} in (0_u32..).zip(/* … */)`,
  });
  const writer = new Writer(
    {
      saga,
      error,
      variables: new rust.Namespace(rust.snake, text.match(/\w+/g) ?? []),
      // The imports of the module are unknown, but it has those that the function uses.
      path: (parent, name) =>
        new RegExp(`(?<![:.\\w])${name}(::|\\()`).test(text) ? name : `${parent}::${name}`,
      fill: ({ kind, code, event, compensation }, _key, pattern) => ({
        before: [],
        code: code.trim() || (defaults(pattern)[kind] ?? '/* … */'),
        event: event.trim(),
        compensation: compensation.trim(),
      }),
    },
    chosen,
  );
  return `${opening}${writer.original(body, true)}}`;
}
