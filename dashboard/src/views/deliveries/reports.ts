/** Joins what the members report. Each knows only the readers that it runs, and only the leader counts sends. */
import type { Schemas } from '../../lib/view';

type Nodes = Schemas['CatgaNodes'];

export type Failure = Schemas['CatgaFinding'] & { name: string | undefined };

export interface Reader {
  name: string;
  kind: string;
  /** The members that run it, and those of them on which it is paused. */
  nodes: string[];
  pausedOn: string[];
  /** The highest numbers of any member. */
  behind: number;
  /** How long its oldest event or row has waited, if one waits and its age is known. */
  backlogAgeMs?: number;
  deadLetters: number;
  parked: number;
}

/** The subscribers, bridges and tables. */
export function readersOf(cluster: Nodes | undefined): Reader[] {
  const all = new Map<string, Reader>();
  for (const { name: node, report } of cluster?.nodes ?? []) {
    for (const { name, kind, isStopped, ...numbers } of report?.readers ?? []) {
      if (kind === 'projection') continue;
      const reader: Reader = all.get(name) ?? {
        name,
        kind,
        nodes: [],
        pausedOn: [],
        behind: 0,
        deadLetters: 0,
        parked: 0,
      };
      all.set(name, reader);
      reader.nodes.push(node);
      if (isStopped) reader.pausedOn.push(node);
      if (numbers.backlogAgeS != null)
        reader.backlogAgeMs = Math.max(reader.backlogAgeMs ?? 0, numbers.backlogAgeS * 1000);
      for (const field of ['behind', 'deadLetters', 'parked'] as const)
        reader[field] = Math.max(reader[field], numbers[field]);
    }
  }
  return [...all.values()];
}

export function jobsOf(cluster: Nodes | undefined): Schemas['CatgaJobs'] | undefined {
  return cluster?.nodes.find((node) => node.report?.jobs)?.report?.jobs ?? undefined;
}

/** The findings about subscribers and bridges that fail or hang, with their names. */
export function failuresOf(cluster: Nodes | undefined): Failure[] {
  return (cluster?.findings ?? []).flatMap((finding) => failureOf(finding) ?? []);
}

function failureOf(finding: Schemas['CatgaFinding']): Failure | undefined {
  const { subscriber, kind = '', name } = finding.parameters;
  if (/^(delivery-failing|cursor-unwritten)$/.test(finding.code))
    return { ...finding, name: subscriber };
  return /^work-(failing|stalled)$/.test(finding.code) && /^(subscriber|inbox|outbox)$/.test(kind)
    ? { ...finding, name }
    : undefined;
}

/** The findings but those that the screen shows as dead letters, pauses or failing subscribers. */
export function otherFindings(cluster: Nodes | undefined): Schemas['CatgaFinding'][] {
  const shown = /^((table-)?dead-letters|sends-dead|(work|subscriber)-paused)$/;
  return (cluster?.findings ?? []).filter((it) => !shown.test(it.code) && !failureOf(it));
}

export function troubleOf(cluster: Nodes | undefined): { letters: number; paused: number } {
  const readers = readersOf(cluster);
  return {
    letters: readers.reduce((sum, it) => sum + it.deadLetters, jobsOf(cluster)?.deadSends ?? 0),
    paused: readers.filter((it) => it.kind !== 'table' && it.pausedOn.length).length,
  };
}

/** The imported applications, each with the members that get no answer from it. */
export function importsOf(cluster: Nodes | undefined): { name: string; downOn: string[] }[] {
  const all = new Map<string, string[]>();
  for (const { name: node, report } of cluster?.nodes ?? []) {
    for (const { name, kind, isDown } of report?.systems ?? []) {
      if (kind === 'import') all.set(name, [...(all.get(name) ?? []), ...(isDown ? [node] : [])]);
    }
  }
  return Array.from(all, ([name, downOn]) => ({ name, downOn }));
}
