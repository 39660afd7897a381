<!-- @component An icon on a square of its tone. -->
<script lang="ts">
  import type { Tone } from '../lib';
  import Icon from './Icon.svelte';
  import type { IconName } from './icons';

  let {
    tone = 'plain',
    icon,
    size = 26,
  }: { tone?: Tone; icon: IconName; size?: number } = $props();
</script>

<span class={tone} style:width="{size}px" style:height="{size}px">
  <Icon name={icon} size={Math.round(size * 0.58)} />
</span>

<style>
  span {
    display: inline-grid;
    flex: none;
    place-items: center;
    border-radius: 27%;
    background: var(--tone-bg);
    color: var(--tone);
  }
</style>
