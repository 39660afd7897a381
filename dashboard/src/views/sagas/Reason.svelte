<!-- @component An error of a node, in which names are between backticks. -->
<script lang="ts">
  import { Text } from '../../ui';

  let { text }: { text: string } = $props();
</script>

{#each text.split(/`([^`]+)`/) as piece, index (index)}<Text
    value={piece}
    mono={index % 2 === 1}
  />{/each}
