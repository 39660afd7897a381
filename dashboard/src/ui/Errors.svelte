<!-- @component The distinct errors of the items that a change affects, with their counts. -->
<script lang="ts">
  import { format, t } from '../lib';
  import { grouped } from '../lib/grouped';
  import Text from './Text.svelte';

  let { texts }: { texts: (string | null | undefined)[] } = $props();
  const distinct = $derived(grouped(texts, (it) => it ?? ''));
  const id = $props.id();
</script>

<div>
  <p {id} class={{ warn: distinct.length > 1 }}>{t('ui.errors', { count: distinct.length })}</p>
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard must be able to scroll it) -->
  <div class="well small errors" role="group" aria-labelledby={id} tabindex="0">
    {#each distinct as [text, { length }] (text)}
      <b>{format.number(length)} ×</b>
      <Text value={text || undefined} max={Infinity} />
    {/each}
  </div>
</div>

<style>
  .errors {
    display: grid;
    grid-template-columns: auto minmax(0, 1fr);
    gap: 6px 10px;
    max-height: 180px;
    margin-top: 4px;
    overflow-y: auto;
  }
  b {
    text-align: right;
  }
</style>
