<script lang="ts">
  import { route } from '../../lib';
  import Performance from './Performance.svelte';
  import RouteFailures from './RouteFailures.svelte';
</script>

{#if route.query.route}<RouteFailures name={route.query.route} />{:else}<Performance />{/if}
