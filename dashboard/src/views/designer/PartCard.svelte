<!-- @component One part: a card for a step, and a pill for the flow. A run of a report marks it. -->
<script lang="ts">
  import { t, tOr } from '../../lib';
  import { Icon, Text, Tile } from '../../ui';
  import { isMovable, isStep, type Part } from './drawing';
  import type { Editor } from './editor.svelte';
  import { ICONS, timeOf, titleOf, typeIn } from './kinds';
  import { stepsOf, toneOf } from './report';

  let { editor, part }: { editor: Editor; part: Part } = $props();
  const { kind, id } = $derived(part);
  const title = $derived(titleOf(part));
  const isCard = $derived(isStep(part) || kind === 'keep' || kind === 'block');
  const isReply = $derived(kind === 'return' && part.code.startsWith('Ok'));
  const run = $derived(editor.isTrying && isStep(part) ? editor.run : undefined);
  const steps = $derived(run && stepsOf(run, part));
  const step = $derived(steps?.find((step) => step.state !== 'done') ?? steps?.[0]);
  const tone = $derived(step && toneOf(step));
  const checks = $derived(editor.checks.filter((check) => check.part === part));
  const isExposed = $derived(
    checks.some(({ code }) => code === 'uncompensated' || code === 'unanswered'),
  );

  const detail = $derived.by(() => {
    const what = t(`designer.short.${kind}`);
    if (step && step.state !== 'done') {
      const state = tOr(`designer.state.${step.state}`, {}, step.state);
      return t('designer.detail', { what, detail: state });
    }
    if (kind === 'timer' && part.code)
      return t('designer.detail', { what, detail: timeOf(part.code) });
    return part.within ? t('designer.limited', { what, time: timeOf(part.within) }) : what;
  });

  function carry(event: DragEvent) {
    event.dataTransfer?.setData('application/x-catga-part', kind);
    editor.carried = id;
  }

  function onkeydown(event: KeyboardEvent) {
    if (event.key !== 'Delete' && event.key !== 'Backspace') return;
    // The place after the part outlasts it, and so keeps the focus in the drawing.
    const card = event.currentTarget as HTMLElement;
    if (isMovable(editor.drawing, part)) (card.nextElementSibling as HTMLElement | null)?.focus();
    editor.remove(part);
  }

  function reveal(card: HTMLElement) {
    if (editor.chosen === id) card.scrollIntoView({ block: 'nearest', inline: 'nearest' });
  }
</script>

<button
  type="button"
  class={[isCard ? 'card' : 'pill', { missed: steps?.length === 0, failed: tone === 'bad' }]}
  aria-pressed={editor.chosen === id}
  draggable={!editor.isReadOnly && isMovable(editor.drawing, part)}
  onclick={({ detail }) => (detail === 0 ? editor.prompt(part) : (editor.chosen = id))}
  ondragstart={carry}
  ondragend={() => (editor.carried = undefined)}
  {onkeydown}
  {@attach reveal}
>
  {#if isCard}
    <span class="main row">
      <Tile icon={ICONS[kind]} tone={tone ?? (isStep(part) && !steps ? 'accent' : 'plain')} />
      <span class="text">
        <b class={{ mono: kind === 'block' }}>
          {#if title}<Text value={title} max={60} />{:else}{t(`designer.kind.${kind}`)}{/if}
        </b>
        <span class="dim">{steps?.length === 0 ? t('designer.missed') : detail}</span>
      </span>
      {#if tone}
        <span class={tone}><Icon name={tone === 'good' ? 'check' : 'cross'} size={13} /></span>
      {:else if checks.length > Number(isExposed)}
        <span class={checks[0]?.isError ? 'bad' : 'warn'}><Icon name="alert" size={13} /></span>
      {/if}
    </span>
    {#if part.compensation && !part.isHarmless}
      <span class="foot row undo">
        <Icon name="undo" size={12} />
        <span class="text"><Text value={typeIn(part.compensation)} max={60} /></span>
        {#if step?.compensationState === 'done'}{t('designer.ran')}{/if}
      </span>
    {:else if isExposed}
      <span class="foot row warn">
        <Icon name="alert" size={12} />{t('designer.noCompensation')}
      </span>
    {/if}
  {:else}
    <span class={{ bad: (kind === 'return' && !isReply) || checks[0]?.isError }}>
      <Icon name={isReply ? 'check' : ICONS[kind]} size={12} />
    </span>
    {#if !(part.code && ['code', 'loop', 'return', 'jump'].includes(kind))}
      {t(`designer.short.${kind}`)}
    {/if}
    {#if title && !part.head}
      <span class={['text', { mono: part.code }]}><Text value={title} max={60} /></span>
    {/if}
  {/if}
</button>

<style>
  button {
    flex: none;
    border: 1px solid color-mix(in srgb, var(--wire) 45%, var(--line));
    background: var(--panel);
    box-shadow: var(--shadow);
    text-align: left;
    scroll-margin: 48px;
  }
  button:hover {
    border-color: var(--wire);
  }
  .card {
    width: 196px;
    overflow: hidden;
    border-radius: 9px;
  }
  .pill {
    display: flex;
    align-items: center;
    gap: 5px;
    max-width: 196px;
    height: 24px;
    padding: 0 10px 0 8px;
    border-radius: 12px;
    color: var(--dim);
    font-size: 12px;
    white-space: nowrap;
  }
  .pill > :first-child {
    display: flex;
  }
  .missed {
    border-style: dashed;
    border-color: var(--wire);
    background: var(--sunk);
    color: var(--dim);
  }
  .failed {
    border-color: var(--bad-bar);
  }
  button[aria-pressed='true'] {
    border-color: var(--accent-bar);
    box-shadow: 0 0 0 3px color-mix(in srgb, var(--accent-bar) 20%, transparent);
  }
  .main {
    padding: 6px 9px 6px 8px;
    line-height: 1.25;
  }
  .text {
    flex: 1;
    min-width: 0;
  }
  .text,
  .main .text > * {
    display: block;
    overflow: hidden;
    white-space: nowrap;
    text-overflow: ellipsis;
  }
  .pill .text {
    color: var(--text);
  }
  .dim,
  .foot,
  .mono {
    font-size: 11.5px;
  }
  b.mono {
    font-weight: 400;
  }
  .foot {
    gap: 6px;
    padding: 3px 9px 3px 14px;
    background: var(--tone-bg);
  }
</style>
