<!-- @component A JSON value as a tree. Large and deep parts are folded, and drawn only when they are opened. -->
<script lang="ts">
  import { stringifyJson } from '../lib';
  import Copy from './Copy.svelte';
  import JsonValue from './JsonValue.svelte';

  let { value }: { value: unknown } = $props();
</script>

<div class="well mono">
  <div class="tree"><JsonValue {value} depth={0} budget={60} /></div>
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
