import { format, href, session, t, tOr, type Tone } from '../../lib';
import type { IconName } from '../../ui';
import { callerOf } from '../history/events';
import { hasFailed, type Cause, type Tree } from './tree';

const KINDS: Record<Cause['kind'], IconName> = {
  command: 'command',
  call: 'call',
  copy: 'copy',
  event: 'event',
  subscriber: 'inbox',
  send: 'command',
  saga: 'saga',
  step: 'command',
  compensation: 'undo',
  repair: 'user',
  forgotten: 'trash',
};
const STEPS: Record<string, IconName> = {
  call: 'call',
  child: 'saga',
  timer: 'clock',
  event: 'event',
};

export function iconOf({ kind, detail }: Cause): IconName {
  return (kind === 'step' && STEPS[detail ?? '']) || KINDS[kind];
}

export function toneOf(cause: Cause): Tone {
  const { kind, state } = cause;
  if (['failing', 'dead-letter', 'parked', 'paused'].includes(state)) return 'warn';
  if (hasFailed(cause)) return 'bad';
  if (state !== 'done' || kind === 'forgotten') return 'plain';
  return kind === 'event' || kind === 'repair' ? 'accent' : 'good';
}

/** Its name, or its kind if no name is recorded. */
export function nameOf({ kind, name, detail }: Cause): string {
  if (kind === 'repair') return tOr(`debugger.repair.${name ?? ''}`, {}, name ?? '');
  return name ?? (kind === 'send' ? detail : undefined) ?? t(`debugger.kind.${kind}`);
}

/** The heading of a tree. A command without a name is described by the first thing that it has recorded. */
export function headingOf(cause: Cause, tree: Tree): string {
  const first = [...tree.causes.values()].find((other) => other.parent === cause.id);
  if (cause.kind === 'command' && !cause.name && first)
    return t('debugger.ledToCommandOf', { name: nameOf(first) });
  return t('debugger.ledTo', { name: nameOf(cause) });
}

/** The words after its name. */
export function aboutOf(cause: Cause, tree: Tree): string {
  const { kind, detail, event, saga, remote, began } = cause;
  const effect = tree.effectOf(cause);
  const caller = cause.parent === null ? callerOf(effect) : undefined;
  const application = remote?.application;
  if (event) return t('debugger.about.event', { ...event });
  if (kind === 'saga')
    return t(caller ? 'debugger.about.sagaOf' : 'debugger.about.saga', { key: saga?.key, caller });
  if (kind === 'compensation') return t('debugger.about.compensation', { step: detail });
  if (kind === 'repair') return detail ? t('debugger.about.repair', { operator: detail }) : '';
  if (application)
    return t(kind === 'step' ? 'debugger.about.remoteStep' : 'debugger.about.from', {
      application,
    });
  if (cause.awaited && began && effect)
    return t('debugger.about.awaited', {
      time: format.duration(Date.parse(effect.at) - Date.parse(began)),
    });
  if (kind === 'step') return tOr(`debugger.step.${detail ?? ''}`, {}, t('debugger.step.command'));
  const above = tree.causes.get(cause.parent ?? '');
  if (kind === 'send' && above?.kind === 'compensation' && above.name === cause.name)
    return t('debugger.about.repetition');
  if (kind === 'subscriber' || kind === 'send') return t(`debugger.about.${kind}`);
  return caller ? t('debugger.about.caller', { caller }) : '';
}

/** Says why `cause` has happened, and who began it all. */
export function reasonOf(cause: Cause, tree: Tree): string[] {
  const path = tree.pathOf(cause);
  const [actor = cause, above] = cause.kind === 'event' ? path.slice(1) : path;
  const root = path.at(-1) ?? cause;
  const caller = callerOf(tree.effectOf(root));
  const names = { name: nameOf(actor), cause: above && nameOf(above), step: actor.detail };
  const failed = [...tree.causes.values()]
    .filter((it) => it.parent === above?.id && it.kind === 'step' && hasFailed(it))
    .pop();
  const sentences = [];
  if (above && actor.kind === 'compensation' && failed)
    sentences.push(
      t(failed.name === actor.detail ? 'debugger.why.ownStep' : 'debugger.why.failedStep', {
        ...names,
        failed: nameOf(failed),
      }),
    );
  else if (above)
    sentences.push(tOr(`debugger.why.${actor.kind}`, names, t('debugger.why.command', names)));
  if (root.remote?.application)
    sentences.push(t('debugger.why.application', { application: root.remote.application }));
  else if (caller)
    sentences.push(t(above ? 'debugger.why.firstCaller' : 'debugger.why.caller', { caller }));
  else if (root.kind !== 'forgotten') sentences.push(t('debugger.why.noCaller'));
  return sentences;
}

/** A view of another application's dashboard, if `dashboard.links` has its address. */
export function linkAt(
  application: string,
  view: string,
  query: Record<string, string>,
): string | undefined {
  const address = Object.entries(session.who?.links ?? {}).find(
    ([name]) => name === application,
  )?.[1];
  return address && address.replace(/#.*/, '') + href([view], query);
}
