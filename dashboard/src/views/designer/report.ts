// Reads the file that `report_to` of the testkit writes.

import { parseJson } from '../../lib/json';
import type { Schemas } from '../../lib';
import type { Part } from './drawing';
import { labelOf } from './faultTests';

export const REPORT_BYTES_MAX = 32 * 2 ** 20;

type SagaRun = Schemas['CatgaSagaRun'];
export type RunStep = SagaRun['steps'][number];

export interface Fault {
  kind: string;
  step: string | null;
  isCompensation: boolean;
  effect: number | null;
}

export interface FaultRun {
  description: string;
  faults: Fault[];
  failure: string | null;
  status: SagaRun | null;
}

export interface Report {
  command: string;
  total: number;
  failed: number;
  runs: FaultRun[];
}

const isText = (value: unknown) => typeof value === 'string';

function isRun({ description, faults, failure, status }: FaultRun): boolean {
  const texts = [description, failure ?? '', ...faults.flatMap((it) => [it.kind, it.step ?? ''])];
  const steps = (status ? status.steps : []).flatMap((it) => [
    it.name,
    it.state,
    it.compensation ?? '',
  ]);
  return [...texts, ...steps].every(isText);
}

/** Undefined if the text is no such report. */
export function readReport(text: string): Report | undefined {
  try {
    const report = parseJson(text) as Report & { format: unknown; version: unknown };
    const isKnown = report.format === 'catga-faults' && report.version === 1;
    const hasRuns = report.runs.length > 0 && report.runs.every(isRun);
    return isKnown && isText(report.command) && hasRuns ? report : undefined;
  } catch {
    return undefined;
  }
}

/** The steps of a run that have the name of `part`. In a loop, an item follows the name. */
export function stepsOf(run: FaultRun, part: Part): RunStep[] | undefined {
  const name = part.isKey ? /"([^"\\]*)"/.exec(part.name)?.[1] : part.name;
  if (!name) return undefined;
  const label = labelOf(name);
  return (run.status?.steps ?? []).filter((step) => step.name.split('/')[0] === label);
}

export const toneOf = ({ state }: RunStep) =>
  state === 'done' ? 'good' : state === 'rejected' || state === 'faulted' ? 'bad' : 'warn';
