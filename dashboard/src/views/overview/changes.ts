/** The sentences for the changes of `/cluster/series`. */
import { format, t, type Schemas } from '../../lib';
import { titleOf } from './problems';
import { together } from './series';

type Change = Schemas['CatgaChange'];

export interface Entry {
  at: number;
  label: string;
  detail?: string;
  isBuild: boolean;
}

/** The entries, newest first. `changes` must be in that order too. */
export function entries(changes: readonly Change[]): Entry[] {
  return together(changes).flatMap(([newest, ...others]) =>
    newest ? describe(newest, others) : [],
  );
}

function describe({ atMs: at, kind, node: first, parameters }: Change, others: Change[]): Entry {
  const names = [first, ...others.map((it) => it.node)].sort();
  const [node, count] = [format.list(names), names.length];
  const { code = '', before } = parameters;
  if (kind === 'finding-began' || kind === 'finding-ended') {
    const title = titleOf({ code, parameters }, node);
    // The finding may go on at other nodes.
    const namesNode = title !== titleOf({ code, parameters }, '');
    const ended = t(namesNode ? 'overview.change.ended' : 'overview.change.endedOn', {
      title,
      node,
    });
    return {
      at,
      label: kind === 'finding-began' ? title : ended,
      isBuild: false,
    };
  }
  const detail =
    before && (kind === 'build' || kind === 'leader')
      ? t(`overview.change.${kind}.before`, { before })
      : undefined;
  return {
    at,
    label: t(`overview.change.${kind}`, { ...parameters, node, count }),
    detail,
    isBuild: kind === 'build',
  };
}
