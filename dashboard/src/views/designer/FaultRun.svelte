<!-- @component What the chosen fault did to the saga, or how to get a report. -->
<script lang="ts">
  import { t } from '../../lib';
  import { Badge, Button, Copy, Dialog, Icon, Notice, T, Text } from '../../ui';
  import Run from '../sagas/Run.svelte';
  import { isAction, partsOf } from './drawing';
  import type { Editor } from './editor.svelte';
  import { reportOf } from './faultTests';
  import { stepsOf, toneOf } from './report';

  let { editor }: { editor: Editor } = $props();
  const { run, report, module } = $derived(editor);
  const steps = $derived(run?.status?.steps.filter((step) => step.kind !== 'keep') ?? []);
  const undone = $derived(steps.filter((step) => step.compensationState === 'done').reverse());
  const hasReplied = $derived(Object.hasOwn(run?.status?.answer ?? {}, 'reply'));
  /** A step that this run has left behind, and that the checks warn of. */
  const left = $derived(
    partsOf(editor.drawing.body).find(
      (part) =>
        isAction(part) &&
        editor.checks.some(
          (it) => it.part === part && ['uncompensated', 'unanswered'].includes(it.code),
        ) &&
        run?.failure &&
        !hasReplied &&
        stepsOf(run, part)?.some((step) => step.state !== 'rejected' && !step.compensation),
    ),
  );
  let picker = $state<HTMLInputElement>();
  let isOpen = $state(false);

  function onchange() {
    const file = picker?.files?.[0];
    if (file) void editor.read(file).then(() => picker && (picker.value = ''));
  }
</script>

<section aria-label={t('designer.try')}>
  <input type="file" accept=".json" hidden bind:this={picker} {onchange} />
  {#if editor.refusal}<Notice tone="bad">{editor.refusal}</Notice>{/if}
  {#if report && run}
    <div class="row" role="status">
      <span class={['row', run.failure ? 'warn' : 'good']}>
        <Icon name={run.failure ? 'alert' : 'check'} />
      </span>
      <b>
        {#if left}{t('designer.run.left', { name: left.name })}
        {:else if run.failure}{t('designer.run.failed')}
        {:else}{t(hasReplied ? 'designer.run.replied' : 'designer.run.clean')}{/if}
      </b>
      {#if left}
        <Button class="end" onclick={() => editor.compensate(left)}>
          {t('designer.addCompensation')}
        </Button>
      {/if}
    </div>
    {#if run.failure}<p class="dim"><Text mono value={run.failure} max={300} /></p>{/if}
    <div class="row wrap chips">
      {#each steps.slice(0, 30) as step, index (index)}
        <Badge tone={toneOf(step)}><Text value={step.name} max={24} /></Badge>
      {/each}
      {#if run.status?.answer}
        <Icon name="next" size={11} />
        <Badge>
          {#if hasReplied}{t('designer.reply')}{:else}<Text value={run.status.answerCode} />{/if}
        </Badge>
      {/if}
      {#if undone.length > 0}<Icon name="next" size={11} />{/if}
      {#each undone.slice(0, 30) as step, index (index)}
        <Badge tone="undo"><Text value={step.compensation} max={32} /></Badge>
      {/each}
    </div>
    <div class="row wrap small">
      <span class="dim summary">
        {#if editor.isReportOld}
          <span class="warn">{t('designer.report.old')}</span>
        {:else if report.failed > 0}
          {t('designer.report.failed', { count: report.failed, total: report.total })}
        {:else}
          {t('designer.report.passed', { count: report.total })}
        {/if}
        {#if report.total > report.runs.length}{t('designer.report.cut', {
            count: report.runs.length,
          })}{/if}
      </span>
      <Button onclick={() => picker?.click()}>{t('designer.report.choose')}</Button>
      {#if run.status}<Button icon="saga" onclick={() => (isOpen = true)}>
          {t('designer.run.show')}
        </Button>{/if}
    </div>
  {:else}
    <b>{t('designer.how.title')}</b>
    <ol class="small">
      {#if module}
        <li><T key="designer.how.save" params={{ module: module.name }} /></li>
        <li>
          <T key="designer.how.test" params={{ module: module.name }} />
          <Copy text="cargo test {module.name}::" />
        </li>
        <li><T key="designer.how.drop" params={{ file: reportOf(module.name) }} /></li>
      {:else}
        <li><T key="designer.how.report" /></li>
        <li><T key="designer.how.drop" params={{ file: 'target/faults.json' }} /></li>
      {/if}
    </ol>
    <div><Button onclick={() => picker?.click()}>{t('designer.report.choose')}</Button></div>
  {/if}
</section>

{#if run?.status}
  <Dialog
    wide
    title={t('designer.run.title', { description: run.description.replaceAll('`', '') })}
    bind:open={isOpen}
  >
    <svelte:boundary>
      <Run run={run.status} />
      {#snippet failed()}<Notice tone="bad">{t('designer.run.invalid')}</Notice>{/snippet}
    </svelte:boundary>
  </Dialog>
{/if}

<style>
  section {
    display: grid;
    flex: none;
    grid-template-columns: minmax(0, 1fr);
    gap: 8px;
    max-height: 45%;
    overflow: auto;
    padding: 12px 14px;
    border-top: 1px solid var(--line);
  }
  .chips {
    gap: 4px;
  }
  .summary {
    flex: 1 1 160px;
  }
  ol {
    padding-left: 18px;
    line-height: 26px;
  }
</style>
