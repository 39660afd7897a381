import { href, t, tOr, type Schemas } from '../../lib';

export type Recorded = Schemas['HistoryEvent'];

/** The place of one event, as the routes take it. */
export function cursor({ position, index }: Pick<Recorded, 'position' | 'index'>): string {
  return `${position}.${index}`;
}

/** The principal of an effect, or the job that has acted on its behalf. A list leaves out the job's name. */
export function callerOf(
  { job, principal }: Pick<Recorded, 'job' | 'principal'> = {},
  isNamed = true,
): string | null | undefined {
  if (!job) return principal;
  const kind = tOr(`history.job.${job.kind}`, {}, job.kind);
  const named = isNamed && job.name ? t('history.namedJob', { kind, name: job.name }) : kind;
  const { application } = job;
  const placed = application ? t('history.jobOf', { job: named, application }) : named;
  return principal ? t('history.onBehalf', { job: placed, principal }) : placed;
}

export function streamLink(stream: string, at?: string): string {
  return href(['history'], { stream, at });
}

/** The tree of an effect, or of one event in it. */
export function treeLink(position: string): string {
  return href(['debugger'], { position });
}
