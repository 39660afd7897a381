<script lang="ts">
  import { route } from '../../lib';
  import Causes from './Causes.svelte';
  import Start from './Start.svelte';

  const position = $derived(route.query.position?.trim());
</script>

{#if position}{#key position}<Causes {position} />{/key}{:else}<Start />{/if}
