<!-- @component Shows the data of a resource, with its age if it is old, or why there is none. -->
<script lang="ts" generics="D">
  import type { Snippet } from 'svelte';
  import { clock, cluster, format, t, type Resource } from '../lib';
  import Button from './Button.svelte';
  import Notice from './Notice.svelte';
  import Problem from './Problem.svelte';
  import Text from './Text.svelte';

  let { of, children }: { of: Resource<D>; children: Snippet<[D]> } = $props();
  // The shell says once for all data that the node is gone.
  const isNodeGone = $derived([of, cluster].every((it) => it.problem?.code === 'unreachable'));
</script>

{#snippet again()}
  <Button icon="refresh" onclick={of.refresh}>{t('ui.again')}</Button>
{/snippet}

{#if of.data !== undefined}
  {#if of.problem && !isNodeGone}
    <div class="note">
      <Notice tone="warn" icon="clock" actions={again}>
        <b>{t('ui.old', { ago: format.ago(of.at, clock.now) })}</b>
        <p class="dim small"><Text value={of.problem.detail} /></p>
      </Notice>
    </div>
  {/if}
  {@render children(of.data)}
{:else if of.problem}
  <div class="note"><Problem problem={of.problem} actions={again} /></div>
{:else if of.loading}
  <div class="skeleton" role="status" aria-busy="true" aria-label={t('ui.loading')}>
    <i></i><i></i><i></i>
  </div>
{/if}

<style>
  :global(section) > .note {
    padding: 12px;
  }
  .skeleton {
    display: grid;
    gap: 12px;
    padding: 16px 14px;
    animation: appear 0.2s 0.15s backwards;
  }
  i {
    width: 70%;
    height: 12px;
    border-radius: 4px;
    background: var(--soft);
  }
  i:first-child {
    width: 35%;
  }
  i:last-child {
    width: 55%;
  }
  @keyframes appear {
    from {
      opacity: 0;
    }
  }
</style>
