<!-- @component The recorded steps of a run with their compensations. It draws only those in view. -->
<script lang="ts">
  import { format, t } from '../../lib';
  import { Icon, Text, Tile } from '../../ui';
  import type { IconName } from '../../ui/icons';
  import { layOut, type Box } from './graph';
  import {
    compensationTone,
    KIND_ICONS,
    outcomeOf,
    toneOf,
    type SagaRun,
    type Selected,
    type Step,
  } from './run';
  import Viewport from './Viewport.svelte';

  let {
    run,
    selected,
    onselect,
  }: { run: SagaRun; selected: Selected | undefined; onselect: (selected: Selected) => void } =
    $props();
  let width = $state(0);
  const graph = $derived(layOut(run.steps, width, run.answer !== null));
  const MARKS: Partial<Record<string, IconName>> = {
    done: 'check',
    rejected: 'cross',
    faulted: 'cross',
    stuck: 'cross',
    skipped: 'minus',
    due: 'clock',
  };

  function caption(step: Step): string {
    const kind = t(`sagas.kind.${step.kind}`);
    if (step.due && !step.failures)
      return t('sagas.caption.due', { kind, time: format.time(step.due, false) });
    if (step.state === 'done' && step.failures)
      return t('sagas.caption.attempts', { kind, count: step.failures.count + 1 });
    return step.state === 'done'
      ? kind
      : t('sagas.caption.state', { kind, state: t(`sagas.step.${step.state}`) });
  }
</script>

<div class="dotted">
  <Viewport
    label={t('sagas.graph')}
    height={graph.height}
    most={680}
    reveal={selected && graph.nodes[selected.step]?.y}
    bind:width
  >
    {#snippet children(top, bottom)}
      {const isShown = $derived(
        (it: Pick<Box, 'y' | 'height'>) => it.y < bottom && it.y + it.height > top,
      )}
      {const middle = $derived(`${graph.width / 2}px`)}
      <svg width={graph.width} height={graph.height} aria-hidden="true">
        {#each graph.frames.filter(isShown) as frame (frame.y)}<rect {...frame} rx="12" />{/each}
        {#each graph.wires.filter(isShown) as wire (wire)}<path
            d={wire.path}
            class={{ faint: wire.isFaint }}
          />{/each}
      </svg>
      <span class="pill start" style:left={middle}><Text value={run.command} max={36} /></span>
      {#each graph.labels.filter((it) => it.y < bottom && it.y > top) as label (label.y)}
        <span class="pill" style:left={middle} style:top="{label.y - 11}px">
          {t(`sagas.stage.${label.kind}`, { count: label.count })}
        </span>
      {/each}
      {#each graph.nodes.flatMap((box, index) => (isShown(box) ? [index] : [])) as index (index)}
        {const box = $derived(graph.nodes[index])}
        {const step = $derived(run.steps[index])}
        {#if box && step}
          {const mark = $derived(MARKS[step.state])}
          {const isChosen = $derived(selected?.step === index)}
          <div
            class={['node', toneOf(step), step.state, { isChosen }]}
            style:left="{box.x}px"
            style:top="{box.y}px"
            style:width="{box.width}px"
            style:height="{box.height}px"
          >
            <button
              type="button"
              class="row head"
              aria-pressed={isChosen && !selected?.compensation}
              onclick={() => onselect({ step: index, compensation: false })}
            >
              {#if box.width > 150}<Tile tone={toneOf(step)} icon={KIND_ICONS[step.kind]} />{/if}
              <span class="words">
                <b><Text value={step.name} max={60} /></b>
                <small class="dim">{caption(step)}</small>
              </span>
              {#if mark}<Icon name={mark} size={13} />{/if}
            </button>
            {#if step.compensation && step.compensationState}
              {const own = $derived(MARKS[step.compensationState])}
              {const state = $derived(t(`sagas.compensation.${step.compensationState}`))}
              <button
                type="button"
                class="row strip {compensationTone(step)}"
                title={state}
                aria-pressed={isChosen && selected?.compensation}
                onclick={() => onselect({ step: index, compensation: true })}
              >
                <Icon name="undo" size={12} />
                <span class="words"><Text value={step.compensation} max={60} /></span>
                <span class="sr-only">{state}</span>
                {#if own}<Icon name={own} size={11} />{/if}
              </button>
            {/if}
          </div>
        {/if}
      {/each}
      {#if run.answer}
        {const outcome = $derived(outcomeOf(run.answer))}
        <span
          class="pill answer {outcome === 'reply' ? 'good' : 'bad'}"
          style:left={middle}
          style:top="{graph.end}px"
        >
          {#if run.answerCode}<Text value={run.answerCode} max={36} />{:else}{t(
              `sagas.outcome.${outcome}`,
            )}{/if}
        </span>
      {/if}
    {/snippet}
  </Viewport>
</div>

<style>
  .dotted {
    flex: 1;
  }
  svg {
    position: absolute;
    fill: none;
    stroke: var(--dim);
    stroke-width: 1.3;
  }
  .faint,
  rect {
    stroke: var(--wire);
    stroke-dasharray: 3 4;
  }
  .pill {
    position: absolute;
    padding: 0 9px;
    translate: -50%;
    border: 1px solid var(--line);
    border-radius: 11px;
    background: var(--panel);
    color: var(--dim);
    font-size: 11.5px;
    line-height: 20px;
    white-space: nowrap;
  }
  .pill :global(bdi),
  .words :global(bdi) {
    white-space: pre;
  }
  .start {
    top: 15px;
    border-color: var(--text);
    background: var(--text);
    color: var(--panel);
    font-weight: 600;
    line-height: 21px;
  }
  .answer {
    border-color: transparent;
    background: var(--tone-bg);
    color: var(--tone);
    font-weight: 540;
  }
  .node {
    position: absolute;
    display: flex;
    flex-direction: column;
    border: 1px solid color-mix(in srgb, var(--wire) 50%, var(--line));
    border-radius: 9px;
    background: var(--panel);
    box-shadow: var(--shadow);
    overflow: clip;
  }
  .node:is(.bad, .warn, .accent) {
    border-color: var(--tone-bar);
  }
  .abandoned {
    border: 1px dashed var(--wire);
    background: var(--sunk);
  }
  .node.isChosen {
    border-color: var(--accent-bar);
    box-shadow: 0 0 0 3px color-mix(in srgb, var(--accent-bar) 25%, transparent);
  }
  button {
    padding: 0 10px 0 8px;
    text-align: left;
    outline-offset: -2px;
  }
  .head {
    flex: 1;
  }
  .words {
    flex: 1;
    min-width: 0;
  }
  .words,
  b,
  small {
    display: block;
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  b {
    color: var(--text);
    line-height: 1.3;
  }
  .abandoned b {
    color: var(--dim);
  }
  small {
    font-size: 11.5px;
    line-height: 1.3;
  }
  .strip {
    height: 25px;
    padding-left: 14px;
    background: var(--tone-bg);
    color: var(--tone);
    font-size: 11.5px;
    font-weight: 500;
  }
</style>
