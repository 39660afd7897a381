/** What follows from the reports of all members. */
import type { Schemas, Tone } from '../../lib/view';

export type Nodes = Schemas['CatgaNodes'];
export type Member = Schemas['CatgaMember'];
export type Report = Schemas['CatgaNodeReport'];
export type Reader = Schemas['CatgaReader'];

export function reports(nodes: Nodes): Report[] {
  return nodes.nodes.flatMap((member) => member.report ?? []);
}

/** The open jobs, unless the node that counts them has not answered. */
export function jobs(nodes: Nodes): Schemas['CatgaJobs'] | undefined {
  const counting = reports(nodes).filter((report) => report.jobs);
  return counting.sort((a, b) => b.term - a.term)[0]?.jobs ?? undefined;
}

/** The number of open sagas in one of `states`, or in any. */
export function sagaCount(nodes: Nodes, ...states: string[]): number | undefined {
  return jobs(nodes)
    ?.sagas.filter(({ state }) => !states.length || states.includes(state))
    .reduce((sum, { count }) => sum + count, 0);
}

/** Each reader as it is on its worst node. Those that need an operator come first, and the others keep their places. */
export function readers(nodes: Nodes): Reader[] {
  const trouble = (it: Reader) => Number(it.isStopped) * 2 + Number(it.deadLetters > 0);
  const all = reports(nodes).flatMap((report) => report.readers);
  all.sort((a, b) => trouble(a) - trouble(b) || a.behind - b.behind);
  const worst = new Map(all.map((it) => [`${it.kind} ${it.name}`, it]));
  return [...worst.values()].sort(
    (a, b) => trouble(b) - trouble(a) || a.name.localeCompare(b.name),
  );
}

/** True if an operator has paused the reader. */
export function isPaused(nodes: Nodes, { kind, name }: Reader): boolean {
  return (
    !/^(projection|table)$/.test(kind) &&
    nodes.findings.some(
      ({ code, parameters }) =>
        code === 'work-paused' && parameters.kind === 'subscriber' && parameters.name === name,
    )
  );
}

/** The effects that another member has applied, and this one has not. */
export function behind(nodes: Nodes, { report }: Member): number | undefined {
  return report ? Math.max(...reports(nodes).map((it) => it.offset)) - report.offset : undefined;
}

/** The version, with the beginning of the hash if another executable has the same version. */
export function buildName(nodes: Nodes, { version, hash }: Report['build']): string {
  const hasTwin = reports(nodes).some(
    ({ build }) => build.version === version && build.hash !== hash,
  );
  return hasTwin && hash ? `${version} (${hash.slice(0, 7)})` : version;
}

interface LastBackup {
  node: string;
  atMs: number;
  /** With a schedule, `node` knows of the backup, but another node may have made it. */
  isScheduled: boolean;
  /** The last time after the backup at which the journal was seen unchanged. */
  unchangedMs?: number;
}

/** The newest backup that a member remembers. */
export function lastBackup(nodes: Nodes): LastBackup | undefined {
  const all = nodes.nodes.flatMap(({ name, report }) => {
    if (!report?.lastBackupMs) return [];
    const { lastBackupMs: atMs, backupCurrentMs: currentMs } = report;
    const unchangedMs = currentMs && currentMs > atMs ? currentMs : undefined;
    return { node: name, atMs, isScheduled: typeof currentMs === 'number', unchangedMs };
  });
  return all.sort((a, b) => (b.unchangedMs ?? b.atMs) - (a.unchangedMs ?? a.atMs))[0];
}

export function isGone({ missing }: Member): boolean {
  return missing === 'silent' || missing === 'stopping';
}

export function toneOf(member: Member): Tone {
  if (member.report) return member.report.isReady ? 'good' : 'warn';
  return isGone(member) ? 'bad' : 'plain';
}
