<!-- @component A part with lanes: side by side, or inside a frame if they repeat. -->
<script lang="ts">
  import { t } from '../../lib';
  import { Text } from '../../ui';
  import { goesOn, type Part } from './drawing';
  import type { Editor } from './editor.svelte';
  import Fork from './Fork.svelte';
  import LaneView from './LaneView.svelte';
  import PartCard from './PartCard.svelte';

  const HEIGHT = 14;

  let { editor, part }: { editor: Editor; part: Part } = $props();
  let widths = $state<number[]>([]);
  const own = $derived(part.lanes.map((_, index) => widths[index] ?? 0));
  const sum = (values: number[]) => values.reduce((total, value) => total + value, 0);
  /** The middle of each lane, from the middle of all. */
  const offsets = $derived(
    own.map((width, index) => sum(own.slice(0, index)) + (width - sum(own)) / 2),
  );

  /** A wire from the middle at the top to a lane at the bottom. */
  function wire(x: number): string {
    const bend = Math.sign(x) * Math.min(10, Math.abs(x));
    return `M0 0H${x - bend}Q${x} 0 ${x} ${Math.abs(bend)}V${HEIGHT}`;
  }
</script>

{#snippet wires(isEnd: boolean)}
  <svg class={{ joining: isEnd }} width="1" height={HEIGHT} aria-hidden="true">
    {#each part.lanes as lane, index (index)}
      {#if !isEnd || goesOn(lane)}<path d={wire(offsets[index] ?? 0)} />{/if}
    {/each}
  </svg>
{/snippet}

{#if part.head?.lanes.length}
  <Fork {editor} part={part.head} /><i></i>
{:else if part.head}
  <PartCard {editor} part={part.head} /><i></i>
{/if}
<div class="title"><PartCard {editor} {part} /></div>
<div class={['fork', { frame: part.lanes.length === 1 }]}>
  {@render wires(false)}
  <div class="lanes">
    {#each part.lanes as lane, index (index)}
      <div class="lane" bind:offsetWidth={widths[index]}>
        {#if lane.label}
          <i></i><code><Text value={lane.label.replace(/\s+/g, ' ')} max={24} /></code>
        {:else if part.kind === 'if'}
          <i></i><code>{t(index ? 'designer.no' : 'designer.yes')}</code>
        {:else if lane.head}<i></i>{/if}
        <LaneView {editor} {lane} owner={part.id} number={index} />
      </div>
    {/each}
  </div>
  {@render wires(true)}
</div>

<style>
  .title {
    z-index: 1;
    margin-bottom: -12px;
  }
  .fork,
  .lane {
    display: flex;
    flex-direction: column;
    align-items: center;
  }
  .frame {
    min-width: 240px;
    border: 1.5px dashed var(--wire);
    border-radius: 12px;
  }
  .lanes {
    display: flex;
  }
  .lane {
    min-width: 112px;
    padding: 0 8px;
  }
  svg {
    overflow: visible;
    fill: none;
    stroke: var(--wire);
    stroke-width: 1.5;
  }
  path {
    translate: 0.5px;
  }
  .joining {
    scale: 1 -1;
  }
  i {
    flex: none;
    width: 1.5px;
    height: 14px;
    background: var(--wire);
  }
  code {
    padding: 0 6px;
    border-radius: 5px;
    background: var(--soft);
    color: var(--dim);
    font-size: 11px;
  }
</style>
