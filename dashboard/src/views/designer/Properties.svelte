<!-- @component The fields of the chosen part, or of the saga. -->
<script lang="ts">
  import { tick } from 'svelte';
  import { t, type TextKey } from '../../lib';
  import { Button, Text, Tile } from '../../ui';
  import { isAction, isMovable, isStep, LANES_MAX, partsOf, placeOf, STEPS } from './drawing';
  import type { Part } from './drawing';
  import type { Editor } from './editor.svelte';
  import { ICONS, nameOf } from './kinds';

  type Field = 'name' | 'code' | 'event' | 'compensation' | 'within';

  let { editor }: { editor: Editor } = $props();
  const uid = $props.id();
  const { part, drawing } = $derived(editor);
  const isNew = $derived(!drawing.existing);
  const compensations = $derived(new Set(partsOf(drawing.body).map((it) => it.compensation)));
  let form = $state<HTMLElement>();

  $effect(() => {
    if (editor.prompts === 0) return;
    void tick().then(() => {
      const field = form?.querySelector<HTMLInputElement>('input, textarea');
      (field ?? form)?.focus();
      field?.select();
    });
  });

  function changeKind(part: Part, name: string) {
    const kind = STEPS.find((kind) => kind === name) ?? part.kind;
    editor.set(part.id, {
      kind,
      code: kind === 'timer' ? '1 h' : '',
      compensation: '',
      within: '',
    });
  }

  /** Removes the last empty lane of a join. */
  const narrowed = ({ lanes }: Part) =>
    lanes.filter((lane) => lane !== lanes.findLast(({ parts }) => parts.length === 0));
</script>

{#snippet text(part: Part, field: Field, label: TextKey, hint?: TextKey, isRust = false)}
  {const attributes = $derived({
    id: `${uid}-${field}`,
    class: { mono: isRust },
    value: part[field],
    placeholder: hint && t(hint),
    spellcheck: false,
    oninput: (event: { currentTarget: { value: string } }) =>
      editor.set(part.id, { [field]: event.currentTarget.value }),
  })}
  <label for={attributes.id}>{t(label)}</label>
  {#if isRust && (field === 'code' || part[field].includes('\n'))}
    <textarea {...attributes} rows={Math.min(8, part[field].split('\n').length)}></textarea>
  {:else}
    <input {...attributes} autocomplete="off" list={field === 'compensation' ? uid : undefined} />
  {/if}
{/snippet}

{#snippet flag(part: Part, field: 'isKey' | 'isHarmless' | 'isInfallible')}
  <label class="second row">
    <input
      type="checkbox"
      checked={part[field]}
      onchange={(event) => editor.set(part.id, { [field]: event.currentTarget.checked })}
    />
    {t(`designer.field.${field}`)}
  </label>
{/snippet}

{#snippet step(part: Part)}
  {const { kind } = $derived(part)}
  {@render text(part, 'name', 'designer.field.name', undefined, part.isKey)}
  {#if !isNew}{@render flag(part, 'isKey')}{/if}
  {#if !part.origin && !placeOf(drawing, part.id)}
    <label for="{uid}-kind">{t('designer.field.kind')}</label>
    <select
      id="{uid}-kind"
      value={kind}
      onchange={(event) => changeKind(part, event.currentTarget.value)}
    >
      {#each STEPS as one (one)}<option value={one}>{t(`designer.kind.${one}`)}</option>{/each}
    </select>
  {/if}
  {#if kind === 'timer'}
    {@render text(part, 'code', 'designer.field.duration', 'designer.hint.duration')}
  {:else if kind === 'call'}
    {@render text(
      part,
      'code',
      'designer.field.call',
      isNew ? 'designer.hint.fake' : 'designer.hint.call',
      true,
    )}
  {:else if !isNew && kind === 'wait'}
    {@render text(part, 'event', 'designer.field.event', 'designer.hint.event', true)}
    {@render text(part, 'code', 'designer.field.stream', 'designer.hint.stream', true)}
  {:else if !isNew}
    {@render text(part, 'code', 'designer.field.command', 'designer.hint.command', true)}
    {#if !part.origin}{@render flag(part, 'isInfallible')}{/if}
  {/if}
  {#if kind !== 'timer'}
    {@render text(part, 'within', 'designer.field.within', 'designer.hint.within')}
  {/if}
  {#if isAction(part) && !part.isHarmless}
    {const hint = $derived(isNew ? 'designer.hint.compensation' : 'designer.hint.command')}
    {@render text(part, 'compensation', 'designer.field.compensation', hint, !isNew)}
    <datalist id={uid}>
      {#each compensations as value (value)}
        {#if value && value !== part.compensation}<option {value}></option>{/if}
      {/each}
    </datalist>
  {/if}
  {#if isAction(part) && (!part.compensation || part.isHarmless)}{@render flag(
      part,
      'isHarmless',
    )}{/if}
{/snippet}

{#snippet flow(part: Part)}
  {const { kind, origin } = $derived(part)}
  {#if kind === 'all' && !origin}
    <span class="dim">{t('designer.field.lanes')}</span>
    <div class="row">
      <Button
        icon="plus"
        disabled={part.lanes.length >= LANES_MAX}
        onclick={() => editor.set(part.id, { lanes: [...part.lanes, { parts: [] }] })}
      >
        {t('designer.addLane')}
      </Button>
      <Button
        icon="minus"
        disabled={part.lanes.length <= 2 || narrowed(part).length === part.lanes.length}
        onclick={() => editor.set(part.id, { lanes: narrowed(part) })}
      >
        {t('designer.removeLane')}
      </Button>
    </div>
  {:else if isNew && (kind === 'if' || kind === 'loop' || kind === 'return')}
    {@render text(part, 'name', `designer.field.${kind}`)}
    {#if kind === 'if'}{@render text(
        part,
        'code',
        'designer.field.code',
        'designer.hint.if',
        true,
      )}{/if}
  {:else if kind === 'if' || kind === 'loop' || kind === 'return'}
    {#if !part.head}
      {@render text(part, 'code', 'designer.field.code', `designer.hint.own.${kind}`, true)}
    {/if}
  {:else if kind !== 'keep' && kind !== 'all' && kind !== 'first' && !part.head}
    {@render text(part, 'code', 'designer.field.code', 'designer.hint.code', true)}
  {/if}
{/snippet}

<section aria-label={t('designer.properties')}>
  <header class="row">
    <Tile tone="accent" icon={part ? ICONS[part.kind] : 'saga'} size={22} />
    <h2><Text value={part ? nameOf(part) : drawing.name} max={26} /></h2>
    <span class="dim about">{t(`designer.about.${part?.kind ?? 'saga'}`)}</span>
    {#if part && !editor.isReadOnly && isMovable(drawing, part)}
      <Button quiet onclick={() => (editor.carried = part.id)}>{t('designer.move')}</Button>
      <Button quiet icon="trash" label={t('designer.remove')} onclick={() => editor.remove(part)} />
    {/if}
  </header>
  <fieldset bind:this={form} tabindex="-1" disabled={editor.isReadOnly}>
    {#if part}
      {@render (isStep(part) ? step : flow)(part)}
    {:else if isNew}
      <label for="{uid}-saga">{t('designer.field.saga')}</label>
      <input
        id="{uid}-saga"
        class="mono"
        maxlength="100"
        value={drawing.name}
        oninput={({ currentTarget: { value } }) =>
          value && editor.change((it) => (it.name = value.replace(/\s/g, '-')), 'saga')}
      />
    {/if}
  </fieldset>
</section>

<style>
  header {
    min-height: 45px;
    padding: 4px 8px 4px 14px;
    border-bottom: 1px solid var(--line);
  }
  h2 {
    flex: none;
  }
  .about {
    flex: 1;
    font-size: 12px;
    line-height: 1.25;
  }
  fieldset {
    display: grid;
    grid-template-columns: minmax(96px, auto) minmax(0, 1fr);
    align-items: center;
    gap: 7px 10px;
    min-width: 0;
    padding: 0;
    border: 0;
  }
  fieldset:has(:global(label, button)) {
    padding: 12px 14px;
    border-bottom: 1px solid var(--line);
  }
  label {
    color: var(--dim);
  }
  .second {
    grid-column: 2;
    font-size: 12px;
  }
  textarea {
    max-height: 160px;
    padding-top: 4px;
    resize: none;
    field-sizing: content;
  }
  ::placeholder {
    font: 12.5px var(--sans);
  }
</style>
