<script lang="ts">
  import { cluster, get, poll, route, t, type Schemas } from '../../lib';
  import { Card, Empty, Loaded, T } from '../../ui';
  import Pager from './Pager.svelte';
  import { jobsOf } from './reports';
  import SendTable from './SendTable.svelte';

  const sends = poll(() =>
    get<Schemas['CatgaSends']>('/cluster/sends', { from: route.query.sendsFrom, limit: 8 }),
  );
  const waiting = $derived(jobsOf(cluster.data)?.waitingSends);
</script>

<Card title={t('deliveries.sends')}>
  {#snippet aside()}
    {#if waiting}{t('deliveries.waitingSends', { count: waiting })}{/if}
    <Pager name="sendsFrom" next={sends.data?.next} />
  {/snippet}
  <Loaded of={sends}>
    {#snippet children({ items })}
      {#if items.length}
        <SendTable sends={items} />
      {:else if route.query.sendsFrom}
        <Empty icon="command" title={t('ui.noMore')} />
      {:else}
        <Empty icon="command" title={t('deliveries.noSends')}>
          <T key="deliveries.noSends.hint" />
        </Empty>
      {/if}
    {/snippet}
  </Loaded>
</Card>
