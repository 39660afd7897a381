<script lang="ts">
  import { route } from '../../lib';
  import Events from './Events.svelte';
  import Streams from './Streams.svelte';

  const { stream, correlation } = $derived(route.query);
</script>

{#if stream || correlation || route.path[1] === 'events'}
  {#key JSON.stringify([stream, correlation])}<Events {stream} {correlation} />{/key}
{:else}
  <Streams />
{/if}
