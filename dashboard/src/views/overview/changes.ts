/** The sentences for the changes of `/cluster/series`. */
import { format, t, type Schemas } from '../../lib';
import { titleOf } from './problems';

type Change = Schemas['CatgaChange'];

export interface Entry {
  at: number;
  label: string;
  detail?: string;
  isBuild: boolean;
}

/** Equal changes of several nodes within this time are one entry. */
const TOGETHER_MS = 10 * 60_000;

/** The entries, newest first. `changes` must be in that order too. */
export function entries(changes: readonly Change[]): Entry[] {
  const groups: Change[][] = [];
  for (const change of changes) {
    const fits = (group: Change[]) =>
      group.every(
        (it) =>
          it.node !== change.node &&
          identity(it) === identity(change) &&
          it.atMs - change.atMs < TOGETHER_MS,
      );
    const group = groups.find(fits);
    if (group) group.push(change);
    else groups.push([change]);
  }
  return groups.flatMap(([newest, ...others]) => (newest ? describe(newest, others) : []));
}

function identity({ kind, parameters }: Change): string {
  return kind + JSON.stringify(parameters);
}

function describe({ atMs: at, kind, node: first, parameters }: Change, others: Change[]): Entry {
  const names = [first, ...others.map((it) => it.node)].sort();
  const [node, count] = [format.list(names), names.length];
  const { code = '', before } = parameters;
  if (kind === 'finding-began' || kind === 'finding-ended') {
    const title = titleOf({ code, parameters }, node);
    return {
      at,
      label: kind === 'finding-began' ? title : t('overview.change.ended', { title }),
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
