<script lang="ts">
  import { format, get, poll, route, t, type Schemas } from '../../lib';
  import { Card, Empty, Loaded, Table, Text } from '../../ui';
  import Pager from './Pager.svelte';

  const leases = poll(() =>
    get<Schemas['CatgaLeases']>('/cluster/leases', { from: route.query.leasesFrom, limit: 8 }),
  );
</script>

<Card title={t('deliveries.leases')}>
  {#snippet aside()}<Pager name="leasesFrom" next={leases.data?.next} />{/snippet}
  <Loaded of={leases}>
    {#snippet children({ items })}
      {#if items.length}
        <Table label={t('deliveries.leases')}>
          <thead>
            <tr>
              <th>{t('deliveries.name')}</th>
              <th>{t('deliveries.holder')}</th>
              <th class="num">{t('deliveries.token')}</th>
              <th class="num">{t('deliveries.since')}</th>
            </tr>
          </thead>
          <tbody>
            {#each items as { name, node, token, since } (name)}
              <tr>
                <th><Text value={name} max={48} /></th>
                <td><Text value={node} /></td>
                <td class="num mono">{String(token)}</td>
                <td class="num">{format.time(since)}</td>
              </tr>
            {/each}
          </tbody>
        </Table>
      {:else if route.query.leasesFrom}
        <Empty icon="lock" title={t('ui.noMore')} />
      {:else}
        <Empty icon="lock" title={t('deliveries.noLeases')}>{t('deliveries.noLeases.hint')}</Empty>
      {/if}
    {/snippet}
  </Loaded>
</Card>
