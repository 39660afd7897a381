/** The figures of each handler, from the series of the nodes. */
import type { Schemas } from '../../lib';
import { percentile } from '../overview/series';

type Series = Schemas['CatgaSeries'];

/** The stages of a command, in order. */
export const STAGES = [
  'admit',
  'retry',
  'forward',
  'catch_up',
  'handler',
  'queue',
  'sync',
  'replicate',
  'apply',
  'show',
];

export const SELECT = [
  'commands',
  'time',
  'faults',
  'reruns',
  'plain-calls',
  'plain-time',
  'plain-faults',
]
  .map((metric) => `${metric}:subject`)
  .concat('latency:subject:part', 'plain-latency:subject:part', 'stage:subject:part');

export interface Stage {
  name: string;
  ms: number;
}

export interface Figures {
  commands: number;
  rate: number;
  totalMs: number;
  meanMs: number;
  p99Ms: number | undefined;
  faults: number;
  reruns: number;
  /** The mean time of each stage that took any. */
  stages: Stage[];
}

export interface Handler {
  name: string;
  now: Figures;
  /** Undefined if it had no commands in the earlier period. */
  before: Figures | undefined;
}

/** The handlers of the last point, by their total time, each with the point before. */
export function handlersOf(series: Series): Handler[] {
  const last = series.seconds.length - 1;
  const names = series.series
    .filter((line) => line.metric === 'commands' || line.metric === 'plain-calls')
    .map((line) => line.subject ?? '');
  const handlers = [...new Set(names)].flatMap((name) => {
    const now = figuresOf(series, name, last);
    return now ? [{ name, now, before: figuresOf(series, name, last - 1) }] : [];
  });
  return handlers.sort((one, other) => other.now.totalMs - one.now.totalMs);
}

export function figuresOf(series: Series, name: string, point: number): Figures | undefined {
  const lines = series.series.filter((line) => line.subject === name);
  const value = (metric: string, part: string | null = null) =>
    lines.find((line) => line.metric === metric && line.part === part)?.values[point] ?? 0;
  // A query, or a command without a transaction, has metrics of its own.
  const prefix = value('plain-calls') ? 'plain-' : '';
  const commands = value('plain-calls') || value('commands');
  const seconds = series.seconds[point];
  const totalMs = value(`${prefix}time`) * 1000;
  if (!commands || !seconds) return undefined;
  const stages = STAGES.map((name) => ({ name, ms: (value('stage', name) * 1000) / commands }));
  const meanMs = totalMs / commands;
  // `forward` includes the stages on the node that ran the command.
  const forward = stages.find((it) => it.name === 'forward');
  if (forward)
    forward.ms = Math.min(forward.ms, meanMs - sum(stages.map((it) => it.ms)) + forward.ms);
  const p99 = percentile(
    Array.from({ length: 20 }, (_, bucket) => value(`${prefix}latency`, String(bucket))),
    0.99,
  );
  return {
    commands,
    rate: commands / seconds,
    totalMs,
    meanMs,
    p99Ms: p99 == null ? undefined : p99 * 1000,
    faults: value(`${prefix}faults`),
    reruns: value('reruns'),
    stages: stages.filter((it) => it.ms > 0),
  };
}

/** The mean time in the handler's own code; without stages, that of the whole command. */
export function ownMs({ stages, meanMs }: Figures): number {
  return stages.length ? (stages.find((it) => it.name === 'handler')?.ms ?? 0) : meanMs;
}

export function sum(values: number[]): number {
  return values.reduce((all, value) => all + value, 0);
}
