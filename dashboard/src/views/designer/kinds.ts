// How each kind of part looks.

import { format, t } from '../../lib';
import type { IconName } from '../../ui/icons';
import { isStep, type Kind, type Part } from './drawing';
import { millis } from './rust';

export const ICONS: Record<Kind, IconName> = {
  call: 'call',
  command: 'command',
  child: 'saga',
  wait: 'event',
  timer: 'clock',
  all: 'fork',
  first: 'race',
  if: 'branch',
  match: 'branch',
  loop: 'loop',
  keep: 'lock',
  return: 'cross',
  code: 'code',
  block: 'code',
  again: 'refresh',
  compensate: 'undo',
  deadline: 'clock',
  jump: 'next',
};

/** The type of a command's expression, or else the expression. */
export const typeIn = (code: string) => /^[\w:]+(?=\s*[{(]|$)/.exec(code)?.[0] ?? code;

const firstLine = (code: string) => code.trim().replace(/\n[^]*/, ' …');

/** What tells a part from the others: its name, or else its code. */
export function titleOf(part: Part): string {
  if (part.kind === 'keep') return '';
  if (!isStep(part)) return firstLine(part.code) || part.name;
  return part.name || part.event || (part.kind === 'timer' ? '' : typeIn(firstLine(part.code)));
}

/** A duration in the user's language, or its Rust. */
export function timeOf(text: string): string {
  const total = millis(text);
  return total ? format.duration(total) : text;
}

export const nameOf = (part: Part) => titleOf(part) || t(`designer.kind.${part.kind}`);
