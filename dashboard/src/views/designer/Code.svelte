<!-- @component The Rust of the drawing, with the lines of the chosen part marked. -->
<script lang="ts">
  import { t, visible } from '../../lib';
  import { Choice, Empty } from '../../ui';
  import type { Editor } from './editor.svelte';
  import { coloured, difference, linesOf, type Line } from './lines';

  let { editor }: { editor: Editor } = $props();
  const { module, drawing } = $derived(editor);
  const NEW = ['function', 'messages', 'fakes', 'tests'] as const;
  let tab = $state<(typeof NEW)[number]>('function');
  const tabs = NEW.map((value) => ({ value, label: t(`designer.tab.${value}`) }));
  const changes = $derived(
    module ? [] : difference(linesOf(drawing.existing?.text ?? ''), editor.lines),
  );
  const lines = $derived.by(() => {
    if (!module) return changes.filter((line) => line.change !== 'removed');
    return tab === 'function' ? editor.lines : linesOf(module[tab]);
  });
  const changed = $derived(
    changes.filter((_, index) =>
      changes.slice(Math.max(0, index - 1), index + 2).some((line) => line.change),
    ),
  );
  let listing = $state<HTMLElement>();

  $effect(() => {
    void editor.chosen;
    const line = listing?.querySelector<HTMLElement>('.chosen');
    if (!listing || !line) return;
    const isHidden =
      Math.abs(line.offsetTop - listing.scrollTop - listing.clientHeight / 2) >
      listing.clientHeight / 2 - 40;
    if (isHidden) listing.scrollTop = line.offsetTop - listing.clientHeight / 3;
  });
</script>

{#snippet rows(lines: Line[])}
  {#each lines as { text, isChosen, change }, index (index)}
    {const spaced = $derived(text.replaceAll('\t', '    '))}
    <code class={[change, { chosen: isChosen }]} style:--indent="{spaced.search(/\S|$/) + 4}ch">
      {#each coloured(visible(spaced)) as piece, at (at)}<span class={piece.kind}>
          {piece.text}
        </span>{/each}
    </code>
  {/each}
{/snippet}

{#if editor.isReadOnly}
  <div class="listing"><Empty icon="code" title={t('designer.noText')} /></div>
{:else}
  <div class="bar row">
    {#if module}
      <Choice label={t('designer.code')} options={tabs} value={tab} onchange={(it) => (tab = it)} />
      <code class="end dim">{module.name}.rs</code>
    {:else}
      <h2>{t('designer.tab.function')}</h2>
    {/if}
  </div>
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard must be able to scroll it) -->
  <div
    class="listing"
    role="region"
    aria-label={t('designer.code')}
    tabindex="0"
    bind:this={listing}
  >
    {@render rows(lines)}
  </div>
  {#if changed.length > 0}
    <div class="bar row later"><h2>{t('designer.difference')}</h2></div>
    <!-- svelte-ignore a11y_no_noninteractive_tabindex (as above) -->
    <div class="listing changes" role="region" aria-label={t('designer.difference')} tabindex="0">
      {@render rows(changed.map((line) => ({ ...line, isChosen: false })))}
    </div>
  {/if}
{/if}

<style>
  .bar {
    padding: 6px 14px;
    border-bottom: 1px solid var(--line);
  }
  .later {
    border-top: 1px solid var(--line);
  }
  .listing {
    position: relative;
    flex: 1;
    min-height: 90px;
    overflow: auto;
    padding: 10px 0;
    background: var(--sunk);
    outline-offset: -2px;
  }
  .changes {
    flex: 0 1 auto;
    max-height: 24%;
    min-height: 0;
    padding: 4px 0;
  }
  .listing code {
    position: relative;
    display: block;
    min-height: 19px;
    padding: 0 10px 0 calc(18px + var(--indent));
    font-size: 11.5px;
    line-height: 19px;
    text-indent: calc(-1 * var(--indent));
    overflow-wrap: anywhere;
  }
  span {
    white-space: pre-wrap;
  }
  .chosen {
    background: var(--accent-bg);
    box-shadow: inset 2px 0 var(--accent-bar);
  }
  .added {
    --sign: '+';
    background: var(--good-bg);
  }
  .removed {
    --sign: '−';
    background: var(--bad-bg);
  }
  code::before {
    content: var(--sign);
    position: absolute;
    left: 6px;
    color: var(--dim);
    text-indent: 0;
  }
  .comment {
    color: var(--dim);
  }
  .string {
    color: var(--good);
  }
  .number {
    color: var(--warn);
  }
  .type {
    color: var(--type);
  }
  .keyword {
    color: var(--undo);
  }
  @media (width < 1000px) {
    .listing {
      flex: none;
      max-height: 420px;
    }
  }
</style>
