/** Numbers and times in the user's language. A missing value is a dash, never zero. */
import { Exact } from './json';
import { language, translated } from './text';
import { nodeTime } from './time';

type Amount = number | Exact | null | undefined;
/** Milliseconds since 1970, or a time in RFC 3339. */
type Moment = number | string | null | undefined;

const MISSING = '–';
const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

// Making a formatter takes far longer than using it.
const formatters = new Map<string, unknown>();

function formatter<O, F>(Kind: new (tag: string, options: O) => F, options: O): F {
  const key = Kind.name + language() + JSON.stringify(options);
  if (!formatters.has(key)) formatters.set(key, new Kind(language(), options));
  return formatters.get(key) as F;
}

function amount(value: Amount, options: Intl.NumberFormatOptions): string {
  if (value == null || !Number.isFinite(Number(value))) return MISSING;
  const exact = value instanceof Exact && /^-?\d+$/.test(value.value);
  return formatter(Intl.NumberFormat, options).format(exact ? BigInt(value.value) : Number(value));
}

/** Small values get more decimals, unless `digits` says how many. */
export function number(value: Amount, digits?: number): string {
  const size = Math.abs(Number(value));
  if (digits === undefined && size < 1) return amount(value, { maximumSignificantDigits: 2 });
  return amount(value, { maximumFractionDigits: digits ?? (size < 10 ? 1 : 0) });
}

export function compact(value: Amount): string {
  return Math.abs(Number(value)) < 10_000 ? number(value) : amount(value, { notation: 'compact' });
}

export function percent(share: Amount): string {
  return amount(share, { style: 'percent', maximumFractionDigits: Number(share) < 0.1 ? 1 : 0 });
}

function unit(value: number, unit: string): string {
  const digits = value < 10 ? { maximumSignificantDigits: 2 } : { maximumFractionDigits: 0 };
  return translated(amount(value, { style: 'unit', unit, ...digits }));
}

export function bytes(value: Amount): string {
  if (value == null) return MISSING;
  const power = Math.min(4, Math.floor(Math.log10(Math.max(1, Number(value))) / 3));
  return unit(Number(value) / 1000 ** power, `${['', 'kilo', 'mega', 'giga', 'tera'][power]}byte`);
}

export function duration(milliseconds: Amount): string {
  if (milliseconds == null || !Number.isFinite(Number(milliseconds))) return MISSING;
  const ms = Math.max(0, Number(milliseconds));
  const two = (large: number, first: string, small: number, second: string) => {
    const rest = Math.floor((ms % large) / small);
    return unit(Math.floor(ms / large), first) + (rest ? ` ${unit(rest, second)}` : '');
  };
  if (ms < SECOND) return unit(ms, 'millisecond');
  if (ms < MINUTE) return unit(ms / SECOND, 'second');
  if (ms < HOUR) return two(MINUTE, 'minute', SECOND, 'second');
  return ms < DAY ? two(HOUR, 'hour', MINUTE, 'minute') : two(DAY, 'day', HOUR, 'hour');
}

function moment(at: Moment, write: (date: Date) => string): string {
  const date = new Date(at ?? NaN);
  return Number.isNaN(date.getTime()) ? MISSING : translated(write(date));
}

// Logs and the command line use UTC, so each time names the browser's zone.
const CLOCK = {
  hour: '2-digit',
  minute: '2-digit',
  hourCycle: 'h23',
  timeZoneName: 'short',
} as const;

/** Hours and minutes. */
export function clock(at: Moment): string {
  return moment(at, (date) => formatter(Intl.DateTimeFormat, CLOCK).format(date));
}

/** The time of day with milliseconds, since the effects of one cause are close together. */
export function instant(at: Moment): string {
  const options = { ...CLOCK, second: '2-digit', fractionalSecondDigits: 3 } as const;
  return moment(at, (date) => formatter(Intl.DateTimeFormat, options).format(date));
}

/** The time of day, with the date unless it is today. */
export function time(at: Moment, seconds = true): string {
  return moment(at, (date) => {
    const today = new Date(nodeTime());
    const options: Intl.DateTimeFormatOptions = { ...CLOCK };
    if (seconds) options.second = '2-digit';
    if (date.toDateString() !== today.toDateString())
      [options.month, options.day] = ['short', 'numeric'];
    if (date.getFullYear() !== today.getFullYear()) options.year = 'numeric';
    return formatter(Intl.DateTimeFormat, options).format(date);
  });
}

/** How long ago `at` was, or how soon it is. With `clock.now` as `now`, the text stays current. */
export function ago(at: Moment, now = nodeTime()): string {
  return moment(at, (date) => {
    const ms = date.getTime() - now;
    const units = [
      [DAY, 'day'],
      [HOUR, 'hour'],
      [MINUTE, 'minute'],
    ] as const;
    // A unit begins at two, since "1 hour" would stand for anything up to twice as long.
    const [size, name] =
      units.find(([size]) => Math.abs(ms) >= 2 * size) ?? ([SECOND, 'second'] as const);
    const relative = formatter(Intl.RelativeTimeFormat, { style: 'long' } as const);
    return relative.format(Math.sign(ms) * Math.round(Math.abs(ms) / size) || -0, name);
  });
}

/** A time as a field of the type `datetime-local` has it, in the zone of the browser. */
export function local(at: Moment): string {
  const date = new Date(at ?? NaN);
  if (Number.isNaN(date.getTime())) return '';
  return new Date(date.getTime() - date.getTimezoneOffset() * MINUTE).toISOString().slice(0, 16);
}

export function list(items: readonly string[]): string {
  return translated(formatter(Intl.ListFormat, {}).format(items));
}
