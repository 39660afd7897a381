import { href, type Schemas } from '../../lib';
import { language } from '../../lib/text';

export type Recorded = Schemas['HistoryEvent'];

/** The place of one event, as the routes take it. */
export function cursor({ position, index }: Pick<Recorded, 'position' | 'index'>): string {
  return `${position}.${index}`;
}

export function streamLink(stream: string, at?: string): string {
  return href(['history'], { stream, at });
}

/** The tree of an effect, or of one event in it. */
export function treeLink(position: string): string {
  return href(['debugger'], { position });
}

/** The time of day with milliseconds, since the effects of one cause are close together. */
export function instant(at: string): string {
  const options = { hour: '2-digit', minute: '2-digit', second: '2-digit' } as const;
  return new Date(at).toLocaleTimeString(language(), {
    ...options,
    fractionalSecondDigits: 3,
    hourCycle: 'h23',
  });
}
