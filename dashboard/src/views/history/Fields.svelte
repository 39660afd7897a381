<!-- @component The lines of a state, with what has changed and which version has set the others. -->
<script lang="ts">
  import { stringifyJson, t } from '../../lib';
  import { Badge, Text } from '../../ui';
  import { excerptStart, onlyChanged, type Field } from './fields';
  import Value from './Value.svelte';

  let { fields, unsearched }: { fields: Field[]; unsearched: number } = $props();
  /** A larger state shows only its changes at first. */
  const ROWS = 40;
  let limit = $state(ROWS);
  const changed = $derived(onlyChanged(fields));
  const shown = $derived(
    (fields.length > limit && limit === ROWS && changed.length ? changed : fields).slice(0, limit),
  );
  const tone = (value: unknown) =>
    typeof value === 'string'
      ? 'good'
      : value === null || typeof value === 'boolean'
        ? 'undo'
        : 'warn';
</script>

<ul class="mono">
  {#each shown as { name, depth, kind, value, mark, origin }, index (index)}
    <li class={mark}>
      <span class="sign" aria-hidden="true">{mark === 'added' ? '+' : mark ? '−' : ''}</span>
      {#if mark}<span class="sr-only">{t(`history.${mark}`)}</span>{/if}
      <span class="name" style:padding-left="{Math.min(depth, 6) * 2}ch">
        <Text value={name} max={60} />
      </span>
      <span class={['value', !mark && tone(value)]}>
        {#if kind === 'encrypted'}<Badge tone="plain" icon="lock">{t('history.encrypted')}</Badge>
        {:else if kind === 'value'}<Value
            text={stringifyJson(value)}
            from={excerptStart(shown, index)}
          />{/if}
      </span>
      {#if !mark && kind !== 'heading'}
        <span class="origin dim">
          {origin
            ? t('history.setBy', { version: origin })
            : t('history.setUpTo', { version: unsearched })}
        </span>
      {/if}
    </li>
  {/each}
</ul>
{#if shown.length < fields.length}
  <button type="button" class="link small" onclick={() => (limit *= 5)}>
    {t('history.moreFields', { count: fields.length - shown.length })}
  </button>
{/if}

<style>
  ul {
    padding: 5px 0;
    border: 1px solid var(--line);
    border-radius: 8px;
    list-style: none;
  }
  li {
    position: relative;
    display: flex;
    gap: 1ch;
    padding: 1.5px 12px;
    overflow-wrap: anywhere;
  }
  .added {
    background: var(--good-bg);
  }
  .removed {
    background: var(--bad-bg);
  }
  .sign {
    flex: 0 0 1ch;
  }
  .name {
    flex: 0 0 15ch;
  }
  .value {
    flex: 1;
    min-width: 0;
  }
  .origin {
    flex: none;
    font: 11px/19px var(--sans);
  }
  button {
    justify-self: start;
  }
</style>
