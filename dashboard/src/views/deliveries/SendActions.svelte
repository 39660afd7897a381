<script lang="ts">
  import { t, type Schemas } from '../../lib';
  import { repair } from '../../lib/repair';
  import { Action } from '../../ui';

  let { send, ondone }: { send: Schemas['CatgaSend']; ondone: () => void } = $props();
  const { name, command, version, running, attempts, lastError } = $derived(send);
  // With its version, a request cannot change another send that has taken the name.
  const seen = $derived({ name, version });
  const operands = $derived(name === undefined ? [] : [name]);
  const args = (...words: string[]) => ['sends', ...words, `--if-version=${version}`];
  // The texts that groups of dead letters use too depend on a count.
  const one = { count: 1 };
</script>

<Action
  label={t('deliveries.discard', one)}
  title={t('deliveries.discardSend', { command })}
  args={running ? args('discard', '--force') : args('discard')}
  {operands}
  jobs={running ? undefined : () => [() => repair('DELETE', '/cluster/sends/-', seen)]}
  typed={1}
  errors={() => [lastError]}
  danger
  {ondone}
>
  {t(running ? 'deliveries.discardRunning' : 'deliveries.discardSends.effect', one)}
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
  </Action>
{/if}
