<script lang="ts">
  import { route } from '../../lib';
  import { sagaLink } from './links';
  import ListPage from './ListPage.svelte';
  import RunPage from './RunPage.svelte';

  const saga = $derived({
    command: route.query.command ?? '',
    key: route.query.key ?? '',
    principal: route.query.principal ?? null,
  });
</script>

{#if route.path[1] === 'run' && saga.command && route.query.key !== undefined}
  {#key sagaLink(saga)}<RunPage {saga} />{/key}
{:else}
  <ListPage />
{/if}
