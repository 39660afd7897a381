<script lang="ts">
  import { Exact, t } from '../lib';
  import Icon from './Icon.svelte';
  import JsonValue from './JsonValue.svelte';
  import Text from './Text.svelte';

  interface Props {
    name?: string;
    value: unknown;
    depth: number;
    /** How many rows this value may show before the user opens it. */
    budget: number;
  }

  const ROWS = 50;
  const CHARACTERS = 300;

  let { name, value, depth, budget }: Props = $props();
  const isNested = $derived(
    typeof value === 'object' && value !== null && !(value instanceof Exact),
  );
  const keys = $derived(isNested ? Object.keys(value as object) : []);
  let chosen = $state<boolean>();
  const open = $derived(chosen ?? (depth === 0 || (depth < 4 && keys.length <= budget)));
  let pages = $state(1);
  const rest = $derived(
    typeof value === 'string' ? value.length - CHARACTERS * pages : keys.length - ROWS * pages,
  );
</script>

{#snippet label()}
  {#if name !== undefined}<span class="name"><Text value={name} max={80} /></span>{/if}
{/snippet}

{#snippet more(text: string)}
  {#if rest > 0}<button type="button" class="link" onclick={() => (pages *= 4)}>{text}</button>{/if}
{/snippet}

{#if keys.length}
  {#if depth}
    <button type="button" class="fold" aria-expanded={open} onclick={() => (chosen = !open)}>
      {@render label()}
      <span class="dim">
        <Icon name={open ? 'down' : 'next'} size={11} />
        {t(Array.isArray(value) ? 'ui.items' : 'ui.fields', { count: keys.length })}
      </span>
    </button>
  {/if}
  {#if open}
    <div class={{ inner: depth }}>
      {#each keys.slice(0, ROWS * pages) as key (key)}
        <JsonValue
          name={key}
          value={(value as Record<string, unknown>)[key]}
          depth={depth + 1}
          budget={budget / Math.sqrt(keys.length)}
        />
      {/each}
      {@render more(t('ui.moreRows', { count: rest }))}
    </div>
  {/if}
{:else}
  <div class="leaf">
    {@render label()}
    {#if typeof value === 'string'}
      <span class="good">
        "<Text {value} max={CHARACTERS * pages} />" {@render more(
          t('ui.moreCharacters', { count: rest }),
        )}
      </span>
    {:else if isNested}
      <span class="dim">{Array.isArray(value) ? '[]' : '{}'}</span>
    {:else}
      <span class={value == null || typeof value === 'boolean' ? 'undo' : 'warn'} translate="no">
        {String(value ?? null)}
      </span>
    {/if}
  </div>
{/if}

<style>
  .leaf,
  .fold {
    display: flex;
    gap: 1.5ch;
    min-width: 24ch;
    text-align: left;
    overflow-wrap: anywhere;
  }
  .name {
    flex: none;
    max-width: 32ch;
  }
  .inner {
    margin-left: 3px;
    padding-left: 12px;
    border-left: 1px solid var(--line);
  }
</style>
