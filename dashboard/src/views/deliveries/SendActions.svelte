<script lang="ts">
  import { t, type Schemas } from '../../lib';
  import { repair } from '../../lib/repair';
  import { Action } from '../../ui';
  import RetryOutcome from './RetryOutcome.svelte';

  interface Props {
    send: Schemas['CatgaSend'];
    /** True if its command is paused. */
    held: boolean;
    ondone: () => void;
  }

  let { send, held, ondone }: Props = $props();
  const { name, command, version, running, attempts, lastError, schedule } = $derived(send);
  // With its version, a request cannot change another send that has taken the name.
  const seen = $derived({ name, version });
  const operands = $derived(name === undefined ? [] : [name]);
  const args = (...words: string[]) => ['sends', ...words, `--if-version=${version}`];
  // The texts that groups of dead letters use too depend on a count.
  const one = { count: 1 };
</script>

<Action
  label={t('deliveries.discard', one)}
  title={t(schedule ? 'deliveries.discardSchedule' : 'deliveries.discardSend', { command })}
  args={running ? args('discard', '--force') : args('discard')}
  {operands}
  jobs={running ? undefined : () => [() => repair('DELETE', '/cluster/sends/-', seen)]}
  typed={1}
  errors={() => [lastError]}
  danger
  {ondone}
>
  {t(running ? 'deliveries.discardRunning' : 'deliveries.discardSends.effect', one)}
  {#if schedule}<b>{t('deliveries.discardSchedule.effect')}</b>{/if}
</Action>
{#if !running && attempts}
  <Action
    label={t('deliveries.retry', one)}
    title={t('deliveries.retrySend', { command })}
    args={args('retry')}
    {operands}
    jobs={() => [() => repair('POST', '/cluster/sends/-/retry', seen)]}
    primary
    {ondone}
  >
    {t('deliveries.retrySends.effect', one)}
    {#snippet sequel(close)}
      <RetryOutcome subject={{ name: name ?? '', version, held }} onended={close} />
    {/snippet}
  </Action>
{/if}
