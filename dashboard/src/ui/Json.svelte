<!-- @component A JSON value as a tree. Large and deep parts are folded, and drawn only when they are opened. -->
<script lang="ts">
  import { stringifyJson, t } from '../lib';
  import Copy from './Copy.svelte';
  import JsonValue from './JsonValue.svelte';

  let { value }: { value: unknown } = $props();
  const hasSixteenBytes = $derived(/"[\da-f]{32}"/.test(JSON.stringify(value ?? null)));
</script>

<div class="well mono">
  <div class="tree">
    <JsonValue {value} depth={0} budget={60} />{#if hasSixteenBytes}<p class="dim small">
        {t('ui.sixteenBytes')}
      </p>{/if}
  </div>
  <Copy text={() => stringifyJson(value, 2)} />
</div>

<style>
  .well {
    display: flex;
    align-items: start;
    padding: 2px 2px 2px 12px;
  }
  .tree {
    flex: 1;
    min-width: 0;
    padding: 5px 0;
    overflow-x: auto;
  }
</style>
