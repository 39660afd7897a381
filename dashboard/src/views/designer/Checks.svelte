<!-- @component The warnings about the drawing. Each leads to its part. -->
<script lang="ts">
  import { t } from '../../lib';
  import { Badge, Button, Icon } from '../../ui';
  import type { Editor } from './editor.svelte';
  import { nameOf } from './kinds';

  let { editor }: { editor: Editor } = $props();
  const { checks } = $derived(editor);
  const errors = $derived(checks.filter((check) => check.isError).length);
</script>

<section aria-label={t('designer.checks')}>
  <div class="row">
    <h2>{t('designer.checks')}</h2>
    {#if errors > 0}<Badge tone="bad">{t('designer.errors', { count: errors })}</Badge>{/if}
    {#if checks.length > errors}
      <Badge tone="warn">{t('designer.warnings', { count: checks.length - errors })}</Badge>
    {/if}
  </div>
  {#each checks as { code, isError, part, name }, index (index)}
    {const text = $derived(
      t(`designer.check.${code}`, { name: part ? nameOf(part) : name, old: part?.released }),
    )}
    <div class="row small">
      <span class={isError ? 'bad' : 'warn'}><Icon name="alert" size={13} /></span>
      {#if part}
        <button type="button" onclick={() => editor.prompt(part)}>{text}</button>
        {#if editor.module && (code === 'uncompensated' || code === 'unanswered')}
          <Button onclick={() => editor.compensate(part)}>{t('designer.addCompensation')}</Button>
        {/if}
      {:else}{text}{/if}
    </div>
  {:else}
    <div class="row small dim">
      <span class="good"><Icon name="check" size={13} /></span>{t('designer.fine')}
    </div>
  {/each}
</section>

<style>
  section {
    display: grid;
    flex: none;
    gap: 4px;
    max-height: 170px;
    overflow: auto;
    padding: 12px 14px;
    border-top: 1px solid var(--line);
  }
  span {
    display: flex;
  }
  button {
    flex: 1;
    min-height: 24px;
    text-align: left;
    overflow-wrap: anywhere;
  }
  button:hover {
    text-decoration: underline;
  }
</style>
