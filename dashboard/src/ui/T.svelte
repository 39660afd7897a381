<!-- @component A text with the `*bold*` and the code of its template. -->
<script lang="ts">
  import { parts, type Params, type TextKey } from '../lib/text';

  let { key, params }: { key: TextKey; params?: Params } = $props();
</script>

{#each parts(key, params) as { text, bold, code }, index (index)}{#if code}<code>
      {text}
    </code>{:else if bold}<b>{text}</b>{:else}{text}{/if}{/each}
