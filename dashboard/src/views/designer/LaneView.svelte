<!-- @component The parts of a lane, and the places between them. -->
<script lang="ts">
  import { t } from '../../lib';
  import { Icon } from '../../ui';
  import { goesOn, isOpen, leaves, type Lane, type Place } from './drawing';
  import type { Editor } from './editor.svelte';
  import Fork from './Fork.svelte';
  import { nameOf } from './kinds';
  import PartCard from './PartCard.svelte';

  interface Props {
    editor: Editor;
    lane: Lane;
    owner: number;
    number: number;
  }

  let { editor, lane, owner, number }: Props = $props();
  let hovered = $state<number>();

  function labelOf(index: number): string {
    const [before, after] = [lane.parts[index - 1] ?? lane.head, lane.parts[index]];
    if (before) return t('designer.addAfter', { name: nameOf(before) });
    if (after) return t('designer.addBefore', { name: nameOf(after) });
    return owner ? t('designer.addToLane', { number: number + 1 }) : t('designer.addFirst');
  }

  function use(place: Place, button: HTMLElement) {
    hovered = undefined;
    if (editor.carried === undefined) editor.menu = { place, button };
    else editor.put(editor.carried, place);
  }

  function ondragover(event: DragEvent, index: number) {
    if (editor.carried === undefined) return;
    event.preventDefault();
    hovered = index;
  }
</script>

{#snippet gap(index: number)}
  {const place = $derived({ owner, lane: number, index })}
  {#if isOpen(lane, index) && !editor.isReadOnly}
    <button
      type="button"
      class={['gap', { ready: editor.carried !== undefined, hovered: hovered === index }]}
      aria-label={labelOf(index)}
      onclick={(event) => use(place, event.currentTarget)}
      ondragover={(event) => ondragover(event, index)}
      ondragleave={() => (hovered = undefined)}
      ondrop={(event) => editor.carried !== undefined && use(place, event.currentTarget)}
    >
      <span><Icon name="plus" size={10} /></span>
    </button>
  {:else if !leaves(lane.parts[index - 1]) || index < lane.parts.length}
    <i class="short"></i>
  {/if}
{/snippet}

{#if lane.head}<PartCard {editor} part={lane.head} />{/if}
{#each lane.parts as part, index (part.id)}
  {@render gap(index)}
  {#if part.lanes.length > 0}
    <Fork {editor} {part} />
  {:else}
    {#if part.head}<PartCard {editor} part={part.head} /><i class="short"></i>{/if}
    <PartCard {editor} {part} />
  {/if}
{/each}
{#if goesOn(lane)}{@render gap(lane.parts.length)}<i></i>{/if}

<style>
  .gap,
  i {
    background: linear-gradient(var(--wire) 0 0) center / 1.5px 100% no-repeat;
  }
  i {
    flex: 1;
    width: 2px;
  }
  .short {
    flex: 0 0 18px;
  }
  .gap {
    display: grid;
    place-items: center;
    width: 96px;
    height: 36px;
    outline: none;
  }
  .ready {
    width: 150px;
    margin: 0 -27px;
  }
  span {
    display: grid;
    place-items: center;
    width: 17px;
    height: 17px;
    border: 1px solid var(--wire);
    border-radius: 50%;
    background: var(--panel);
    color: var(--dim);
    pointer-events: none;
  }
  .ready span {
    border-color: var(--accent-bar);
    box-shadow: 0 0 0 4px var(--accent-bg);
    color: var(--accent);
  }
  .gap:is(:hover, :focus-visible, .hovered) span {
    border-color: var(--accent);
    background: var(--accent);
    color: var(--panel);
    scale: 1.25;
  }
  .gap:focus-visible span {
    outline: 2px solid var(--accent);
    outline-offset: 1px;
  }
</style>
