<!-- @component For each command, the sends that are due and have not ended. -->
<script lang="ts">
  import { format, href, route, t, type Schemas } from '../../lib';
  import { Badge, Card, Table, Text } from '../../ui';
  import { isPaused, type Pauses } from './pauses';

  let { backlogs, pauses }: { backlogs: Schemas['CatgaSendBacklog'][]; pauses: Pauses } = $props();
</script>

<Card title={t('deliveries.dueSends')}>
  <Table label={t('deliveries.dueSends')}>
    <thead>
      <tr>
        <th>{t('deliveries.command')}</th>
        <th class="num">{t('deliveries.sends')}</th>
        <th class="num">{t('deliveries.backlogAge')}</th>
      </tr>
    </thead>
    <tbody>
      {#each backlogs as { command, count, ageS } (command)}
        <tr>
          <th>
            <a
              class="link"
              href={href(route.path, { ...route.query, command, sendsFrom: undefined })}
            >
              <Text value={command} />
            </a>
            {#if isPaused(pauses, 'send', command)}<Badge tone="warn">
                {t('deliveries.state.paused-by-operator')}
              </Badge>{/if}
          </th>
          <td class="num">{format.number(count)}</td>
          <td class="num">{format.duration(ageS * 1000)}</td>
        </tr>
      {/each}
    </tbody>
  </Table>
</Card>
