<script lang="ts">
  import { t, type Schemas } from '../../lib';
  import { repair } from '../../lib/repair';
  import { Action } from '../../ui';

  let { sends, ondone }: { sends: Schemas['CatgaSend'][]; ondone: () => void } = $props();
  const count = $derived(sends.length);
  const command = $derived(sends[0]?.command);
  // With its version, a request cannot change another send that has taken the name.
  const seen = $derived(sends.map(({ name, version }) => ({ name, version })));
  const isRunning = $derived(sends.some((it) => it.running));
  const operands = $derived(seen.flatMap((it) => it.name ?? []));
  // A command changes one send, so a group has none.
  const args = (...words: string[]) =>
    count === 1 ? ['sends', ...words, `--if-version=${seen[0]?.version}`] : undefined;
</script>

<Action
  label={t('deliveries.discard', { count })}
  title={t('deliveries.discardSends', { count, command })}
  args={isRunning ? args('discard', '--force') : args('discard')}
  {operands}
  jobs={isRunning
    ? undefined
    : () => seen.map((send) => () => repair('DELETE', '/cluster/sends/-', send))}
  typed={count}
  errors={() => sends.map((it) => it.lastError)}
  danger
  {ondone}
>
  {t(isRunning ? 'deliveries.discardRunning' : 'deliveries.discardSends.effect', { count })}
</Action>
{#if !isRunning && sends.every((it) => it.attempts)}
  <Action
    label={t('deliveries.retry', { count })}
    title={t('deliveries.retrySends', { count, command })}
    args={args('retry')}
    {operands}
    jobs={() => seen.map((send) => () => repair('POST', '/cluster/sends/-/retry', send))}
    primary
    {ondone}
  >
    {t('deliveries.retrySends.effect', { count })}
  </Action>
{/if}
