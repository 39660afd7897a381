<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { Tone } from '../lib';
  import Icon from './Icon.svelte';
  import type { IconName } from './icons';

  let {
    tone = 'plain',
    icon,
    children,
  }: { tone?: Tone; icon?: IconName; children: Snippet } = $props();
</script>

<span class={tone}>
  {#if icon}<Icon name={icon} size={12} />{/if}{@render children()}
</span>

<style>
  span {
    display: inline-flex;
    flex: none;
    align-items: center;
    gap: 4px;
    height: 20px;
    padding: 0 7px;
    border-radius: 6px;
    background: var(--tone-bg);
    color: var(--tone);
    font: 540 11.5px var(--sans);
    letter-spacing: 0;
    white-space: nowrap;
    vertical-align: middle;
  }
</style>
