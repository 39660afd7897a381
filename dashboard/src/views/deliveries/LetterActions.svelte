<script lang="ts">
  import { t } from '../../lib';
  import { repair } from '../../lib/repair';
  import { Action } from '../../ui';
  import { optionsOf, type Group, type Letter } from './groups';
  import { membersOf } from './letters.svelte';
  import { subjectOf } from './retried';
  import RetryOutcome from './RetryOutcome.svelte';

  interface Props {
    group: Group;
    /** The one member to change, in place of all. */
    letter?: Letter;
    ondone: () => void;
  }

  /** The page sends a request for each member, so it leaves larger groups to the command line. */
  const MEMBERS_MAX = 10_000;

  let { group, letter, ondone }: Props = $props();
  const { source } = $derived(group);
  // Nothing more can be done with a letter whose discard is recorded.
  const letters = $derived((letter ? [letter] : group.letters)?.filter((it) => !it.discarding));
  const count = $derived(letters?.length ?? group.count);
  const isRunning = $derived(letters?.every((it) => it.running));
  const texts = $derived(group.kind === 'send' ? 'Sends' : 'Letters');
  // With its version, a request cannot change a letter that was retried or replaced since.
  const seen = $derived(letters?.map(({ id, version }) => `${id}@${version}`));
  const options = $derived(letters ? [] : optionsOf(group));
  const isTooLarge = $derived(options && count > MEMBERS_MAX);
  /** The letters whose errors the dialog shows. Only those are discarded. */
  let listed: Promise<Letter[]> | undefined;
  let retried = $state.raw<Letter>();

  const members = () => (letters ? Promise.resolve(letters) : membersOf(group));
  const request = (method: 'POST' | 'DELETE', end: string, { id, version }: Letter) => {
    return () => repair(method, `/cluster/letters/-${end}`, { id, version });
  };

  async function errors() {
    const all = (listed = members());
    return (await all).map((it) => it.error);
  }

  const discards = async () => ((await listed) ?? []).map((it) => request('DELETE', '', it));

  async function retries() {
    const all = await members();
    [retried] = all;
    return all.map((it) => request('POST', '/retry', it));
  }
</script>

{#if count}
  <Action
    label={t('deliveries.discard', { count })}
    title={t('deliveries.discardLetters', { count, source })}
    args={options && [
      'letters',
      'discard',
      ...options,
      ...(letters ? [] : [`--count=${count}`]),
      ...(isRunning ? ['--force'] : []),
    ]}
    operands={isRunning ? letters?.flatMap((it) => it.id ?? []) : seen}
    jobs={isRunning || isTooLarge ? undefined : discards}
    typed={count}
    errors={isTooLarge ? undefined : errors}
    danger
    {ondone}
  >
    {t(isRunning ? 'deliveries.discardRunning' : `deliveries.discard${texts}.effect`, { count })}
    {#if group.held && group.kind !== 'send'}{t('deliveries.discardHeld')}{/if}
  </Action>
  <Action
    label={t('deliveries.retry', { count })}
    title={t('deliveries.retryLetters', { count, source })}
    args={options && ['letters', 'retry', ...options]}
    operands={seen}
    jobs={isTooLarge ? undefined : retries}
    primary={!letter}
    {ondone}
  >
    {t(`deliveries.retry${texts}.effect`, { count })}
    {#snippet sequel(close)}
      {#if retried}<RetryOutcome subject={subjectOf(retried)} onended={close} />{/if}
    {/snippet}
  </Action>
{/if}
