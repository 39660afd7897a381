<script lang="ts">
  import { format, t } from '../../lib';
  import { Card, Empty } from '../../ui';
  import type { Entry } from './changes';

  let { entries }: { entries: Entry[] } = $props();
</script>

<Card title={t('overview.changes')}>
  {#if entries.length}
    <!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard must be able to scroll it) -->
    <ol tabindex="0" aria-label={t('overview.changes')}>
      {#each entries as { at, label, detail, isBuild }, index (index)}
        <li>
          <span class={isBuild ? 'link' : 'dim'} title={format.time(at)}>{format.clock(at)}</span>
          <div>
            {label}
            {#if detail}<p class="dim small">{detail}</p>{/if}
          </div>
        </li>
      {/each}
    </ol>
  {:else}
    <Empty icon="clock" title={t('overview.changes.none')} />
  {/if}
</Card>

<style>
  ol {
    max-height: 320px;
    padding: 0;
    overflow-y: auto;
    outline-offset: -2px;
  }
  li {
    display: flex;
    gap: 12px;
    padding: 9px 14px;
    overflow-wrap: anywhere;
  }
  li + li {
    border-top: 1px solid var(--soft);
  }
  span {
    flex: none;
    font-variant-numeric: tabular-nums;
  }
</style>
