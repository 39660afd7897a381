<!-- @component How far the requests of an action have come, and which have failed. -->
<script lang="ts">
  import { t } from '../lib';
  import type { Progress } from '../lib/jobs';
  import Notice from './Notice.svelte';
  import Problem from './Problem.svelte';
  import Text from './Text.svelte';

  let { progress, running }: { progress: Progress; running: boolean } = $props();
  const { total, done, changed = 0, problems } = $derived(progress);
  const left = $derived(Math.max(0, total - done - changed - problems.length));
  const unknown = $derived(problems.filter((it) => it.unknown).length);
  const distinct = $derived(
    problems.filter(
      (it, at) =>
        problems.findIndex((first) => first.code === it.code && first.unknown === it.unknown) ===
        at,
    ),
  );
</script>

{#if running}
  <progress max={total || 1} value={done + changed + problems.length} aria-label={t('ui.running')}
  ></progress>
  <p class="dim small">{t('ui.progress', { done, total })}</p>
{:else if !problems.length && done === total}
  <Notice tone="good">{total ? t('ui.done', { count: done }) : t('ui.nothingLeft')}</Notice>
{:else}
  {#if total > 1 || left}
    <p>
      {t('ui.partly', {
        done,
        failed: problems.length - unknown,
        unknown,
        left,
      })}
    </p>
  {/if}
  {#if changed}<Notice tone="warn">
      {t('ui.changed', { count: changed })}{#if progress.reason}<p class="dim small">
          <Text value={progress.reason} />
        </p>{/if}
    </Notice>{/if}
  {#each distinct as problem (problem)}<Problem {problem} />{/each}
{/if}

<style>
  progress {
    width: 100%;
    accent-color: var(--accent);
  }
</style>
