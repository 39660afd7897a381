<!-- @component The buttons that repair one saga, or the sagas of a group. -->
<script lang="ts">
  import { get, Problem, t, type Schemas } from '../../lib';
  import { Changed, type Job } from '../../lib/jobs';
  import { repair } from '../../lib/repair';
  import { Action, CommandLine, Text } from '../../ui';
  import { sagaPath, terminal } from './links';
  import type { Group, SagaName, SagaState } from './run';

  type Seen = SagaName & { version: number } & Partial<
      Pick<Group['example'], 'reason' | 'failures'>
    >;

  interface Props {
    of: (Seen & { state: SagaState }) | Group;
    /** Those of `retry`, `skip`, `accept`, `replace` and `cancel` that are offered. */
    actions: string[];
    /** Makes `retry` the primary button. */
    primary?: boolean;
    ondone: () => unknown;
  }

  let { of, actions, primary = false, ondone }: Props = $props();
  /** The most sagas of one repair, and the most scans to find them. */
  const [MOST, SCANS] = [1000, 10];
  const ORDER = ['cancel', 'skip', 'replace', 'accept', 'retry'] as const;
  const group = $derived('id' in of ? of : undefined);
  const count = $derived(Math.min(group?.count ?? 1, MOST));
  const isPart = $derived(group !== undefined && group.count > count);
  const isUndoing = $derived(
    ['stuck', 'compensating'].includes(('id' in of ? of.example : of).state),
  );
  let typedReason = $state('');
  const reason = $derived(typedReason.trim() || t('sagas.usualReason'));

  /** Leaves out the sagas that have joined the group or moved on since it was read. */
  async function members(): Promise<Seen[]> {
    if (!('id' in of)) return [of];
    const [found, { command, id, seen }, most] = [[] as Seen[], of, count];
    let from: string | null = '';
    for (let scan = 0; from !== null && found.length < most; scan++) {
      if (scan === SCANS) throw new Problem(0, 'page', t('sagas.searchTooLong'));
      const page: Schemas['CatgaSagaPage'] = await get('/cluster/sagas', {
        command,
        cause: id,
        seen,
        from,
        limit: most - found.length,
      });
      found.push(...page.items);
      from = page.next;
    }
    return found;
  }

  /** The sagas whose errors the dialog lists. Only these are changed. */
  let listed: Promise<Seen[]> | undefined;
  const isListed = (action: string) =>
    group !== undefined && ['skip', 'accept', 'cancel'].includes(action);

  async function errors() {
    listed = members();
    return (await listed).map((it) => it.reason ?? it.failures?.lastError);
  }

  async function jobs(action: string): Promise<Job[]> {
    const [extra, length] = [action === 'cancel' ? { reason } : {}, count];
    const found = (await (isListed(action) ? listed : members())) ?? [];
    return Array.from({ length }, (_, index) => {
      const saga = found[index];
      return async () => {
        if (!saga) return new Changed();
        const { key, principal, version } = saga;
        return repair('POST', `${sagaPath(saga)}/${action}`, { key, principal, version, ...extra });
      };
    });
  }

  function line(action: string) {
    const options =
      { cancel: [`--reason=${reason}`], replace: ['--with=COMMAND', '--json={}'] }[action] ?? [];
    if (!('id' in of)) return terminal(action, of, ...options);
    const members = [`--cause=${of.id}`, `--seen=${of.seen}`, `--count=${of.count}`];
    return { args: ['sagas', action, ...members, ...options], operands: [of.command] };
  }
</script>

{#each ORDER.filter((it) => actions.includes(it)) as action (action)}
  {const isFinal = $derived(action === 'skip' || action === 'cancel')}
  <Action
    label={group && action !== 'replace'
      ? t(`sagas.all.${action}`, { count })
      : t(`sagas.one.${action}`)}
    title={t(`sagas.ask.${action}`, { count, command: of.command })}
    {...isPart && action !== 'replace' ? {} : line(action)}
    jobs={action === 'replace' ? undefined : () => jobs(action)}
    typed={isFinal ? count : undefined}
    errors={isListed(action) ? errors : undefined}
    danger={isFinal}
    primary={primary && action === 'retry'}
    {ondone}
  >
    <div class="stack">
      <p>{t(`sagas.explain.${action === 'skip' && isUndoing ? 'skipCompensation' : action}`)}</p>
      {#if group && !isListed(action)}<p class="well small"><Text value={group.cause} /></p>{/if}
      {#if group && isPart && action !== 'replace'}
        <p>{t('sagas.onlyFirst', { count, total: group.count })}</p>
        <CommandLine {...line(action)} />
      {/if}
      {#if action === 'cancel'}
        <label class="row">
          {t('sagas.reason')}<input
            placeholder={t('sagas.usualReason')}
            maxlength="400"
            bind:value={typedReason}
          />
        </label>
      {/if}
    </div>
  </Action>
{/each}

<style>
  .stack {
    gap: 10px;
  }
  input {
    flex: 1;
  }
</style>
