/** The status of a run, and how its parts look. */
import type { Schemas, Tone } from '../../lib';
import type { IconName } from '../../ui/icons';

export type SagaRun = Schemas['CatgaSagaRun'];
export type SagaName = Schemas['CatgaSagaName'];
export type SagaState = Schemas['CatgaSagaState'];
export type Step = Schemas['CatgaSagaStep'];
export type Group = Schemas['CatgaSagaGroup'];

/** A step, or its compensation. */
export interface Selected {
  step: number;
  compensation: boolean;
}

export const STATE_TONES: Record<SagaState, Tone> = {
  stuck: 'bad',
  paused: 'warn',
  compensating: 'undo',
  running: 'accent',
  waiting: 'plain',
  ended: 'good',
};

export const KIND_ICONS: Record<Step['kind'], IconName> = {
  call: 'call',
  command: 'command',
  child: 'saga',
  timer: 'clock',
  event: 'event',
  compensation: 'undo',
  keep: 'lock',
  deadline: 'clock',
};

export function toneOf(step: Step): Tone {
  if (step.state === 'open') return step.lastError ? 'warn' : 'accent';
  return step.state === 'done' ? 'good' : step.state === 'abandoned' ? 'plain' : 'bad';
}

export function compensationTone({ compensationState: state }: Step): Tone {
  return state === 'stuck' ? 'bad' : state === 'done' || state === 'due' ? 'undo' : 'plain';
}

export function outcomeOf(answer: NonNullable<SagaRun['answer']>): 'reply' | 'rejection' | 'fault' {
  return 'fault' in answer ? 'fault' : 'rejection' in answer ? 'rejection' : 'reply';
}

/** The part of a run that a reader most likely looks for. */
export function mostTelling({ steps, blockedStep, state }: SagaRun): Selected | undefined {
  if (blockedStep != null) return { step: blockedStep, compensation: state === 'stuck' };
  const due = steps.findIndex((it) => it.compensationBegan && !it.compensationEnded);
  if (due >= 0) return { step: due, compensation: true };
  const step = [
    steps.findIndex((it) => toneOf(it) === 'warn'),
    steps.findIndex((it) => it.state === 'open'),
    steps.findLastIndex((it) => toneOf(it) === 'bad'),
    steps.length ? 0 : -1,
  ].find((index) => index >= 0);
  return step === undefined ? undefined : { step, compensation: false };
}
