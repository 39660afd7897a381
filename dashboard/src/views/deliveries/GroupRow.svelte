<!-- @component A group of dead letters: a summary that unfolds to its members. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { Icon, Tile, type IconName } from '../../ui';

  interface Props {
    icon: IconName;
    open: boolean;
    ontoggle: () => void;
    summary: Snippet;
    actions: Snippet;
    children: Snippet;
  }

  let { icon, open, ontoggle, summary, actions, children }: Props = $props();
</script>

<article>
  <div class="row wrap head">
    <button type="button" class="row" aria-expanded={open} onclick={ontoggle}>
      <span class="dim"><Icon name={open ? 'down' : 'next'} size={12} /></span>
      <Tile tone="warn" {icon} />
      <span class="summary">{@render summary()}</span>
    </button>
    <div class="row end">{@render actions()}</div>
  </div>
  {#if open}<div class="members">{@render children()}</div>{/if}
</article>

<style>
  :global(article) + article {
    border-top: 1px solid var(--soft);
  }
  .head {
    padding: 11px 14px;
  }
  button {
    flex: 1 1 320px;
    gap: 10px;
    min-width: 0;
    text-align: left;
  }
  .summary {
    display: grid;
    min-width: 0;
  }
  .members {
    max-height: 420px;
    overflow-y: auto;
    border-top: 1px solid var(--soft);
    background: var(--sunk);
  }
</style>
