<script lang="ts">
  import { change, t, type Schemas } from '../../lib';
  import { Action } from '../../ui';

  let { sends, ondone }: { sends: Schemas['CatgaSend'][]; ondone: () => void } = $props();
  const count = $derived(sends.length);
  const command = $derived(sends[0]?.command);
  // With its version, a request cannot change another send that has taken the name.
  const seen = $derived(sends.map(({ name, version }) => ({ name, version })));
  const operands = $derived(seen.slice(0, 1).flatMap((it) => it.name ?? []));
  const option = $derived(`--if-version=${seen[0]?.version}`);
</script>

<Action
  label={t('deliveries.discard', { count })}
  title={t('deliveries.discardSends', { count, command })}
  args={['sends', 'discard', option]}
  {operands}
  jobs={() => seen.map((send) => () => change('DELETE', '/cluster/sends/-', send))}
  typed={count}
  danger
  {ondone}
>
  {t('deliveries.discardSends.effect', { count })}
</Action>
{#if sends.every((it) => it.attempts)}
  <Action
    label={t('deliveries.retry', { count })}
    title={t('deliveries.retrySends', { count, command })}
    args={['sends', 'retry', option]}
    {operands}
    jobs={() => seen.map((send) => () => change('POST', '/cluster/sends/-/retry', send))}
    primary
    {ondone}
  >
    {t('deliveries.retrySends.effect', { count })}
  </Action>
{/if}
