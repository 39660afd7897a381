<!-- @component A run of a saga: its graph, its timeline, the details of one step, and its input and answer. -->
<script lang="ts">
  import { format, t } from '../../lib';
  import { Card, Empty, Json, Table, Text } from '../../ui';
  import Answer from './Answer.svelte';
  import { breadth, stagesOf } from './graph';
  import { mostTelling, type SagaRun, type Selected } from './run';
  import RunGraph from './RunGraph.svelte';
  import RunTimeline from './RunTimeline.svelte';
  import StepDetails from './StepDetails.svelte';

  interface Props {
    run: SagaRun;
    /** True for a run of this cluster, which has links and command lines. */
    live?: boolean;
    chosen?: Selected | undefined;
  }

  let { run, live = false, chosen = $bindable() }: Props = $props();
  const selected = $derived(chosen && run.steps[chosen.step] ? chosen : mostTelling(run));
  const step = $derived(selected && run.steps[selected.step]);
  const onselect = (it: Selected) => (chosen = it);
</script>

<div class="run">
  <div class={['panes', { broad: breadth(stagesOf(run.steps)) > 2, empty: !step }]}>
    {#if step}
      <Card title={t('sagas.graph')}>
        {#snippet aside()}{t('sagas.stepCount', { count: run.steps.length })}{/snippet}
        <RunGraph {run} {selected} {onselect} />
      </Card>
    {/if}
    <div class="stack">
      {#if selected && step}
        <RunTimeline {run} {selected} {onselect} {live} />
        <StepDetails {run} {step} {selected} {live} />
      {:else}
        <Card>
          <Empty icon="saga" title={t(run.forgotten ? 'sagas.forgotten' : 'sagas.noSteps')} />
        </Card>
      {/if}
      <Card title={t('sagas.inputAndAnswer')}>
        <div class="parts">
          {#if !run.forgotten}<div class="stack part">
              <h3>{t('sagas.input')}</h3>
              <Json value={run.input} />
            </div>{/if}
          {#if run.answer}<Answer answer={run.answer} code={run.answerCode} />{/if}
        </div>
      </Card>
      {#if run.repairs.length}
        <Card title={t('sagas.repairs')}>
          <Table label={t('sagas.repairs')}>
            <thead>
              <tr>
                <th>{t('sagas.time')}</th><th>{t('sagas.action')}</th><th>
                  {t('sagas.stepName')}
                </th><th>{t('sagas.operator')}</th>
              </tr>
            </thead>
            <tbody>
              {#each run.repairs.toReversed() as repair, index (index)}
                <tr>
                  <td>{format.time(repair.at)}</td>
                  <td><code>{repair.action}</code></td>
                  <td><Text value={run.steps[repair.step ?? -1]?.name} max={60} /></td>
                  <td><Text value={repair.operator} max={60} /></td>
                </tr>
              {/each}
            </tbody>
          </Table>
        </Card>
      {/if}
    </div>
  </div>
</div>

<style>
  .run {
    container-type: inline-size;
  }
  .panes {
    display: grid;
    grid-template-columns: 424px minmax(0, 1fr);
    gap: 14px;
  }
  .broad {
    grid-template-columns: minmax(0, 1fr) minmax(0, 1fr);
  }
  .empty {
    grid-template-columns: minmax(0, 1fr);
  }
  .panes > .stack {
    gap: 14px;
  }
  @container (width < 940px) {
    .panes {
      grid-template-columns: minmax(0, 1fr);
    }
  }
  .run :global {
    .parts {
      display: flex;
      flex-wrap: wrap;
      gap: 12px 14px;
      padding: 12px 14px 14px;
    }
    .part {
      flex: 1 1 240px;
      gap: 5px;
      min-width: 0;
    }
    .whole {
      flex-basis: 100%;
    }
    .part h3 {
      color: var(--dim);
      font-size: 12px;
      font-weight: 400;
    }
  }
</style>
