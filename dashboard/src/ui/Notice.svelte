<script lang="ts">
  import type { Snippet } from 'svelte';
  import type { Tone } from '../lib';
  import Icon from './Icon.svelte';
  import type { IconName } from './icons';

  interface Props {
    tone?: Tone;
    icon?: IconName;
    actions?: Snippet;
    children: Snippet;
  }

  let { tone = 'plain', icon, actions, children }: Props = $props();
  const usual = $derived(
    tone === 'bad' || tone === 'warn' ? 'alert' : tone === 'good' ? 'check' : 'info',
  );
</script>

<div class="notice {tone}" role="status">
  <Icon name={icon ?? usual} />
  <div class="text">{@render children()}</div>
  {#if actions}<div class="row wrap">{@render actions()}</div>{/if}
</div>

<style>
  .notice {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 8px 12px;
    padding: 10px 14px;
    border: 1px solid color-mix(in srgb, var(--tone-bar) 30%, transparent);
    border-radius: 9px;
    background: var(--tone-bg);
    color: var(--tone);
  }
  .text {
    flex: 1 1 240px;
    min-width: 0;
    overflow-wrap: anywhere;
  }
  .text,
  .row {
    color: var(--text);
  }
</style>
