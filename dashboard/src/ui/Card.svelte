<script lang="ts">
  import type { Snippet } from 'svelte';

  interface Props {
    title?: string;
    /** The right side of the heading. */
    aside?: Snippet;
    padded?: boolean;
    children: Snippet;
  }

  let { title, aside, padded, children }: Props = $props();
</script>

<section>
  {#if title || aside}
    <header class="row wrap">
      {#if title}<h2>{title}</h2>{/if}
      {#if aside}<div class="row wrap end dim small">{@render aside()}</div>{/if}
    </header>
  {/if}
  {#if padded}<div class="padded stack">{@render children()}</div>{:else}{@render children()}{/if}
</section>

<style>
  section {
    display: flex;
    flex-direction: column;
    min-width: 0;
    border: 1px solid var(--line);
    border-radius: 9px;
    background: var(--panel);
    overflow: clip;
  }
  header {
    flex: none;
    min-height: 40px;
    padding: 5px 14px;
    border-bottom: 1px solid var(--line);
  }
  .padded {
    gap: 12px;
    padding: 14px;
  }
</style>
