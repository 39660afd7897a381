import { Exact, stringifyJson } from '../../lib/json';

/** One line of a state. */
export interface Field {
  name: string;
  depth: number;
  /** A heading has the fields after it as its value. */
  kind: 'heading' | 'value' | 'encrypted';
  value: unknown;
  mark?: 'removed' | 'added' | undefined;
  /** The version that set it, if that is known. */
  origin?: number | undefined;
}

export interface Change {
  path: string;
  before?: unknown;
  after?: unknown;
}

type Mark = Field['mark'];

/** The lines of `state`, with the former values of `changes` before the new ones. */
export function fieldsOf(
  state: unknown,
  changes: Change[],
  origins: Record<string, number>,
): Field[] {
  const changed = new Map(changes.map((change) => [change.path, change]));
  const gone = new Map<string, Change[]>();
  for (const change of changes.filter((it) => !('after' in it))) {
    const parent = change.path.slice(0, change.path.lastIndexOf('/'));
    gone
      .set(parent, gone.get(parent) ?? [])
      .get(parent)
      ?.push(change);
  }
  const fields: Field[] = [];
  const add = (value: unknown, path: string, depth: number, origin?: number, mark?: Mark): void => {
    const name = path
      .slice(path.lastIndexOf('/') + 1)
      .replaceAll('~1', '/')
      .replaceAll('~0', '~');
    const isObject = typeof value === 'object' && value !== null && !(value instanceof Exact);
    const entries = isObject ? Object.entries(value) : [];
    const isEncrypted =
      entries
        .map(([key]) => key)
        .sort()
        .join() === 'encrypted,person';
    const own = isEncrypted ? [path, `${path}/encrypted`] : [path];
    origin = own.reduce((known, it) => origins[it] ?? known, origin);
    const change = mark ? undefined : own.map((it) => changed.get(it)).find(Boolean);
    if (change) {
      if ('before' in change)
        add(change.path === path ? change.before : value, path, depth, undefined, 'removed');
      mark = 'added';
    }
    const removed = mark ? [] : (gone.get(path) ?? []);
    if (isEncrypted || !(entries.length || removed.length)) {
      fields.push({
        name,
        depth: Math.max(depth, 0),
        kind: isEncrypted ? 'encrypted' : 'value',
        value,
        mark,
        origin,
      });
      return;
    }
    if (path) fields.push({ name, depth, kind: 'heading', value, mark });
    for (const [key, item] of entries)
      add(
        item,
        `${path}/${key.replaceAll('~', '~0').replaceAll('/', '~1')}`,
        depth + 1,
        origin,
        mark,
      );
    for (const it of removed) add(it.before, it.path, depth + 1, undefined, 'removed');
  };
  add(state, '', -1);
  return fields;
}

/** The number of characters of a long value that are shown at first. */
export const EXCERPT = 300;

/** Where the excerpt of a line begins, so that it has the first difference between the former and the new value. */
export function excerptStart(fields: Field[], index: number): number {
  const at = fields[index]?.mark === 'added' ? index - 1 : index;
  const [former, next] = [fields[at], fields[at + 1]];
  if (former?.mark !== 'removed' || next?.mark !== 'added' || former.name !== next.name) return 0;
  if (former.kind !== 'value' || next.kind !== 'value') return 0;
  const [a, b] = [stringifyJson(former.value), stringifyJson(next.value)];
  let same = 0;
  while (same < a.length && a[same] === b[same]) same++;
  const context = 40;
  if (same < EXCERPT - context) return 0;
  // Not between the halves of a character.
  return same - context - Number(/[\udc00-\udfff]/.test(a.charAt(same - context)));
}

/** The changed lines, and the headings above them. */
export function onlyChanged(fields: Field[]): Field[] {
  let depth = 0;
  return [...fields]
    .reverse()
    .filter((field) => {
      const isKept = field.mark !== undefined || (field.kind === 'heading' && field.depth < depth);
      if (isKept) depth = field.depth;
      return isKept;
    })
    .reverse();
}
