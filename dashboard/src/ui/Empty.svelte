<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { Tone } from '../lib';
  import type { IconName } from './icons';
  import Tile from './Tile.svelte';

  interface Props {
    icon?: IconName;
    tone?: Tone;
    title: string;
    /** What would fill this place. */
    children?: Snippet;
  }

  let { icon = 'inbox', tone, title, children }: Props = $props();
</script>

<div class="empty">
  <Tile {icon} {tone} size={32} />
  <b>{title}</b>
  {#if children}<div class="dim">{@render children()}</div>{/if}
</div>

<style>
  .empty {
    display: grid;
    justify-items: center;
    align-content: center;
    gap: 4px;
    padding: 28px 20px;
    text-align: center;
  }
  b {
    margin-top: 6px;
  }
  .dim {
    max-width: min(100%, 520px);
  }
</style>
