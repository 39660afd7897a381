<!-- @component A sentence of a node, with what it quotes in backticks as code. -->
<script lang="ts">
  import { Text } from '../../ui';

  let { text, max = 2000 }: { text: string; max?: number } = $props();
  const pieces = $derived((text.length > max ? `${text.slice(0, max)}…` : text).split(/`([^`]+)`/));
</script>

{#each pieces as piece, index (index)}<Text value={piece} mono={index % 2 === 1} />{/each}
