<!-- @component The kinds of parts, to drag or to click. -->
<script lang="ts">
  import { t } from '../../lib';
  import { Tile } from '../../ui';
  import { FLOWS, STEPS, type Kind } from './drawing';
  import type { Editor } from './editor.svelte';
  import { ICONS } from './kinds';

  interface Props {
    /** Makes the parts draggable. */
    editor?: Editor;
    disabled?: boolean;
    onpick: (kind: Kind) => void;
  }

  let { editor, disabled, onpick }: Props = $props();
  const groups = [
    { title: t('designer.steps'), kinds: STEPS },
    { title: t('designer.flow'), kinds: FLOWS },
  ];

  function carry(event: DragEvent, kind: Kind) {
    event.dataTransfer?.setData('application/x-catga-part', kind);
    if (editor) editor.carried = kind;
  }
</script>

{#each groups as { title, kinds } (title)}
  <div role="group" aria-label={title}>
    <p class="dim small">{title}</p>
    {#each kinds as kind (kind)}
      <button
        type="button"
        class="row"
        title={t(`designer.about.${kind}`)}
        draggable={editor && !disabled}
        {disabled}
        onclick={() => onpick(kind)}
        ondragstart={(event) => carry(event, kind)}
        ondragend={() => editor && (editor.carried = undefined)}
      >
        <Tile icon={ICONS[kind]} size={24} />{t(`designer.kind.${kind}`)}
      </button>
    {/each}
  </div>
{/each}
{#if editor && !disabled}<p class="dim small">{t('designer.paletteHint')}</p>{/if}

<style>
  p {
    padding: 12px 8px 4px;
  }
  button {
    gap: 9px;
    width: 100%;
    padding: 5px 8px;
    border-radius: 7px;
    font-weight: 500;
    text-align: left;
  }
  [draggable='true'] {
    cursor: grab;
  }
  button:hover:enabled {
    background: var(--accent-bg);
  }
  button:disabled {
    opacity: 0.5;
    cursor: not-allowed;
  }
</style>
