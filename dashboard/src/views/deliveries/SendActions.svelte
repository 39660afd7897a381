<script lang="ts">
  import { change, t, type Schemas } from '../../lib';
  import { Action } from '../../ui';

  let { sends, ondone }: { sends: Schemas['CatgaSend'][]; ondone: () => void } = $props();
  const count = $derived(sends.length);
  const command = $derived(sends[0]?.command);
  const names = $derived(sends.flatMap((it) => it.name ?? []));
</script>

<Action
  label={t('deliveries.discard', { count })}
  title={t('deliveries.discardSends', { count, command })}
  args={['sends', 'discard']}
  operands={names.slice(0, 1)}
  jobs={() => names.map((name) => () => change('DELETE', '/cluster/sends/-', { name }))}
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
    args={['sends', 'retry']}
    operands={names.slice(0, 1)}
    jobs={() => names.map((name) => () => change('POST', '/cluster/sends/-/retry', { name }))}
    primary
    {ondone}
  >
    {t('deliveries.retrySends.effect', { count })}
  </Action>
{/if}
