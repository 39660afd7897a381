/** Turns findings and silent members into the rows that tell an operator what to do. */
import { format, hasText, href, t, tOr, type Params, type Schemas, type Tone } from '../../lib';
import { FINDINGS } from '../../lib/findings';
import type { IconName } from '../../ui/icons';
import { isGone, jobs, readers, sagaCount, type Member, type Nodes } from './nodes';

type Finding = Schemas['CatgaFinding'];

export interface Trouble {
  id: string;
  tone: Tone;
  icon: IconName;
  title: string;
  /** The cause, or else the remedy. */
  detail: string;
  sinceMs?: number;
  href: string;
  action: string;
}

/** From this difference on, a clock is worth a look. Only the finding `clock-differs` needs an operator. */
const CLOCK_OFFSET_MS = 5000;

const TONES: Tone[] = ['bad', 'warn', 'plain'];

/** The codes whose message says no more than their title. */
const WITHOUT_CAUSE = ['dead-letters', 'draining', 'journal-stopped'];

/**
 * The findings of the cluster, worst first. One that several members report appears once.
 * `causes` has a sentence about the dead letters of some subscribers.
 */
export function troubles(nodes: Nodes, causes?: Map<string, string>): Trouble[] {
  // A degraded module only repeats the findings of its parts, and a silent member has its own row.
  const gone = nodes.nodes.filter(isGone).map(({ name }) => name);
  const findings = nodes.findings.filter(({ code, parameters: { member = '' } }) =>
    code === 'member-unreachable' ? !gone.includes(member) : code !== 'module-degraded',
  );
  const groups = new Map<string, Finding[]>();
  for (const finding of findings) {
    // Without parameters, only the message tells two findings of one node apart.
    const twins = findings.filter(
      (it) => it.node === finding.node && identity(it) === identity(finding),
    );
    const id = `${identity(finding)} ${twins.indexOf(finding)}`;
    groups.set(id, [...(groups.get(id) ?? []), finding]);
  }
  const rows = [...groups].flatMap(([id, [first, ...others]]) => {
    if (!first) return [];
    const row = describe(nodes, id, first, others);
    const cause = first.code === 'dead-letters' && causes?.get(first.parameters.subscriber ?? '');
    return cause ? { ...row, detail: cause } : row;
  });
  const rank = (it: Trouble) => TONES.indexOf(it.tone);
  return [...nodes.nodes.flatMap((member) => ofMember(nodes, member)), ...rows].sort(
    (a, b) => rank(a) - rank(b),
  );
}

function identity({ code, parameters }: Finding): string {
  return code + JSON.stringify(parameters);
}

function describe(nodes: Nodes, id: string, finding: Finding, others: Finding[]): Trouble {
  const { code, message, blocking } = finding;
  const all = [finding, ...others];
  const counts = countsOf(nodes, finding);
  const title = titleOf(finding, format.list(all.map((it) => it.node)), countsOf(nodes, finding));
  // The messages about jobs begin with their number, which the title has, and with the name of one job.
  const reason = /^[^:]+: \d+, such as .+?: (.+)/s.exec(message ?? '')?.[1];
  const example =
    reason && t(counts.count === 1 ? 'overview.reason' : 'overview.example', { reason });
  const cause = example ?? (WITHOUT_CAUSE.includes(code) ? undefined : message);
  const severity = FINDINGS.find((it) => it.code === code)?.severity;
  return {
    id,
    tone: blocking || severity === 'critical' ? 'bad' : severity === 'info' ? 'plain' : 'warn',
    title,
    detail: cause ?? remedyOf(code),
    sinceMs: Math.min(...all.map((it) => it.sinceMs)),
    ...placeOf(finding),
  };
}

/** The title of a finding on `node`. Without a text, or without its parameters, it has the words of the code. */
export function titleOf(
  { code, parameters }: Pick<Finding, 'code' | 'parameters'>,
  node: string,
  counts: Params = {},
): string {
  const params = { ...parameters, ...counts, node };
  const words = code.replaceAll('-', ' ').replace(/^./, (first) => first.toUpperCase());
  const plain =
    tOr(`overview.finding.${code}`, params, '') || t('overview.finding', { words, node });
  return tOr(`overview.counted.${code}`, params, '') || plain;
}

export function remedyOf(code: string): string {
  const key = `overview.remedy.${code}`;
  return t(hasText(key) ? key : 'overview.remedy', { code });
}

function countsOf(nodes: Nodes, { code, parameters }: Finding): Params {
  if (code === 'sagas-stuck' || code === 'sagas-paused') {
    const state = code.slice('sagas-'.length);
    const commands = jobs(nodes)?.sagas.flatMap((it) => (it.state === state ? it.command : []));
    return commands?.length
      ? { count: sagaCount(nodes, state), commands: format.list(commands) }
      : {};
  }
  const reader = readers(nodes).find(
    ({ name, deadLetters }) => name === parameters.subscriber && deadLetters,
  );
  const counts: Record<string, number | undefined> = {
    'dead-letters': reader?.deadLetters,
    'sends-dead': jobs(nodes)?.deadSends,
    'sends-failing': jobs(nodes)?.failingSends,
  };
  const count = counts[code];
  return count ? { count } : {};
}

/** Where an operator can act on a finding. */
function placeOf({ code, parameters, node }: Finding): Pick<Trouble, 'icon' | 'href' | 'action'> {
  const { kind, subscriber, table } = parameters;
  if (code === 'requests-failing') {
    const failed = href(['performance'], { route: parameters.route });
    return { icon: 'call', href: failed, action: t('overview.open.failures') };
  }
  if (/^(sagas|steps)-/.test(code) || kind === 'saga') {
    const state = /^sagas-(stuck|paused)$/.exec(code)?.[1];
    return { icon: 'saga', href: href(['sagas'], { state }), action: t('overview.open.sagas') };
  }
  if (
    subscriber ??
    table ??
    (/^(sends|schedules?)-/.test(code) ||
      /^(subscriber|inbox|outbox|send|schedule)$/.test(kind ?? ''))
  ) {
    return {
      icon: 'inbox',
      href: href(['deliveries'], code === 'dead-letters' ? { subscriber } : {}),
      action: t('overview.open.deliveries'),
    };
  }
  return {
    icon: parameters.system ? 'call' : /disk|backup|journal/.test(code) ? 'disk' : 'alert',
    ...atNode(node),
  };
}

function atNode(node: string): Pick<Trouble, 'href' | 'action'> {
  return { href: href(['cluster'], { node }), action: t('overview.open.node') };
}

function ofMember(nodes: Nodes, member: Member): Trouble[] {
  const { name: node, missing, clockOffsetMs } = member;
  const sinceMs = (missing && member.unreachableSinceMs) ?? undefined;
  const params = { node, asked: nodes.askedNode, time: format.duration(Math.abs(clockOffsetMs)) };
  const row = (tone: Tone, icon: IconName, title: string, detail: string) => [
    { id: `node ${node}`, tone, icon, title, detail, sinceMs, ...atNode(node) },
  ];
  if (missing) {
    const tone = isGone(member) ? 'bad' : 'plain';
    return row(
      tone,
      'nodes',
      t(`overview.missing.${missing}`, params),
      t(`overview.missing.${missing}.detail`, params),
    );
  }
  if (Math.abs(clockOffsetMs) < CLOCK_OFFSET_MS) return [];
  return row('plain', 'clock', t('overview.clock', params), t('overview.remedy.clock-differs'));
}
