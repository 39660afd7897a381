<!-- @component The sends that have failed, and are attempted again. -->
<script lang="ts">
  import { get, route, t, type Schemas } from '../../lib';
  import { Card, Empty, Loaded } from '../../ui';
  import Pager from './Pager.svelte';
  import type { Pauses } from './pauses';
  import { followScan } from './scan.svelte';
  import SendTable from './SendTable.svelte';

  let { pauses }: { pauses: Pauses } = $props();
  const sends = followScan(() =>
    get<Schemas['CatgaSends']>('/cluster/sends', {
      failing: true,
      from: route.query.failingFrom,
      limit: 10,
    }),
  );

  export const refresh = sends.refresh;
</script>

<Card title={t('deliveries.failingSends')}>
  {#snippet aside()}<Pager name="failingFrom" next={sends.data?.next} />{/snippet}
  <Loaded of={sends}>
    {#snippet children({ items, next })}
      {#if items.length}
        <SendTable label={t('deliveries.failingSends')} sends={items} {pauses} />
      {:else}
        <Empty icon="command" title={t(next ? 'deliveries.noSendsHere' : 'ui.noMore')} />
      {/if}
    {/snippet}
  </Loaded>
</Card>
