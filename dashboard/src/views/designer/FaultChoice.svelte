<!-- @component Picks a run of the report: first the step, then what happens to it. -->
<script lang="ts">
  import { format, hasText, t, tOr, visible } from '../../lib';
  import type { Editor } from './editor.svelte';
  import type { Fault, FaultRun, Report } from './report';

  let { editor, report }: { editor: Editor; report: Report } = $props();

  function subjectOf({ step, isCompensation, effect, kind }: Fault): string {
    if (step === null || effect !== null || kind === 'cancelAtFirstWait')
      return t('designer.theSaga');
    return isCompensation ? t('designer.compensationOf', { name: step }) : visible(step);
  }

  const groupOf = ({ faults: [first] }: FaultRun) =>
    first ? subjectOf(first) : t('designer.theSaga');

  function labelOf({ faults, description }: FaultRun): string {
    if (!faults.every(({ kind }) => hasText(`designer.fault.${kind}`))) return visible(description);
    const clauses = faults.map((fault, index) => {
      const what = tOr(`designer.fault.${fault.kind}`, { effect: fault.effect }, fault.kind);
      return index > 0 ? t('designer.then', { subject: subjectOf(fault), what }) : what;
    });
    return faults.length > 0 ? format.list(clauses) : t('designer.noFault');
  }

  const marked = (label: string, runs: FaultRun[]) =>
    runs.some((run) => run.failure !== null) ? t('designer.failing', { label }) : label;
  const runsOf = (group: string) => report.runs.filter((run) => groupOf(run) === group);
  const group = $derived(editor.run ? groupOf(editor.run) : '');
  const runs = $derived(runsOf(group));
</script>

<div class="row">
  <span class="dim">{t('designer.whatIf')}</span>
  <select
    aria-label={t('designer.faultStep')}
    value={group}
    onchange={(event) => (editor.run = runsOf(event.currentTarget.value)[0])}
  >
    {#each new Set(report.runs.map(groupOf)) as value (value)}
      <option {value}>{marked(value, runsOf(value))}</option>
    {/each}
  </select>
  <select aria-label={t('designer.faultKind')} bind:value={editor.run}>
    {#each runs as run (run)}<option value={run}>{marked(labelOf(run), [run])}</option>{/each}
  </select>
</div>

<style>
  div {
    flex: 1 1 300px;
    justify-content: end;
    min-width: 0;
    white-space: nowrap;
  }
  select {
    font-weight: 500;
    text-overflow: ellipsis;
    field-sizing: content;
  }
</style>
