<script lang="ts">
  import { clock, format, get, poll, t, type Schemas } from '../../lib';
  import { Action, Badge, Card, Empty, Loaded, Table, Text } from '../../ui';

  const schedules = poll(() => get<Schemas['CatgaSchedules']>('/cluster/schedules'), 10_000);
</script>

<Card title={t('deliveries.schedules')}>
  <Loaded of={schedules}>
    {#snippet children({ items })}
      {#if items.length}
        <Table label={t('deliveries.schedules')}>
          <thead>
            <tr>
              <th>{t('deliveries.name')}</th>
              <th>{t('deliveries.cron')}</th>
              <th class="num">{t('deliveries.last')}</th>
              <th class="num">{t('deliveries.next')}</th>
            </tr>
          </thead>
          <tbody>
            {#each items as { name, cron, last, next } (name)}
              <tr>
                <th><Text value={name} /></th>
                <td><Text mono value={cron} /></td>
                <td class="num">{format.time(last)}</td>
                <td class="num" title={format.time(next)}>
                  {#if next}
                    {format.ago(next, clock.now)}
                  {:else}
                    <Badge tone="warn">{t('deliveries.notInBuild')}</Badge>
                    <Action
                      label={t('deliveries.remove')}
                      title={t('deliveries.remove.title', { name })}
                      args={['schedules', 'remove']}
                      operands={[name]}
                    />
                  {/if}
                </td>
              </tr>
            {/each}
          </tbody>
        </Table>
      {:else}
        <Empty icon="clock" title={t('deliveries.noSchedules')}>
          {t('deliveries.noSchedules.hint')}
        </Empty>
      {/if}
    {/snippet}
  </Loaded>
</Card>
