<!-- @component The drawing, made smaller if it is wider than its room. -->
<script lang="ts">
  import { t } from '../../lib';
  import { Button, Text } from '../../ui';
  import { goesOn } from './drawing';
  import type { Editor } from './editor.svelte';
  import LaneView from './LaneView.svelte';

  const ZOOM_MIN = 0.72;

  let { editor }: { editor: Editor } = $props();
  let [room, width] = $state([0, 0]);
  const body = $derived(editor.drawing.body);
  const zoom = $derived(Math.max(ZOOM_MIN, Math.floor(Math.min(1, room / width || 1) * 50) / 50));
</script>

<div class="canvas dotted" role="group" aria-label={t('designer.drawing')} bind:clientWidth={room}>
  {#if typeof editor.carried === 'number' && editor.carried === editor.chosen}
    <div class="hint row well" role="status">
      {t('designer.moving')}
      <Button
        onclick={() => (editor.carried = undefined)}
        {@attach (it) => it.focus({ preventScroll: true })}
      >
        {t('designer.cancel')}
      </Button>
    </div>
  {/if}
  <div class="graph" style:zoom bind:offsetWidth={width}>
    <button
      type="button"
      class="start"
      aria-pressed={!editor.part}
      onclick={() => (editor.chosen = undefined)}
    >
      <Text value={editor.drawing.name} max={40} />
    </button>
    <LaneView {editor} lane={body} owner={0} number={0} />
    {#if goesOn(body)}<span class="reply dim small">{t('designer.reply')}</span>{/if}
    {#if body.parts.length === 0}<p class="dim">{t('designer.emptyHint')}</p>{/if}
  </div>
</div>

<style>
  .canvas {
    position: relative;
    flex: 1;
    min-height: 0;
    overflow: auto;
    scrollbar-gutter: stable;
  }
  .hint {
    position: sticky;
    z-index: 2;
    top: 8px;
    left: 8px;
    width: fit-content;
    margin-bottom: -46px;
    background: var(--panel);
  }
  .graph {
    display: flex;
    flex-direction: column;
    align-items: center;
    width: max-content;
    margin: auto;
    padding: 20px 12px 28px;
  }
  p {
    max-width: 260px;
    margin-top: 24px;
    text-align: center;
  }
  .start,
  .reply {
    min-height: 24px;
    padding: 2px 11px;
    border: 1px solid var(--line);
    border-radius: 12px;
    background: var(--panel);
  }
  .start {
    border-color: transparent;
    background: var(--text);
    color: var(--panel);
    font-size: 12px;
    font-weight: 600;
  }
</style>
