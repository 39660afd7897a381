<script lang="ts">
  import { clock, format, get, poll, t, type Schemas } from '../../lib';
  import { Action, Badge, Card, Empty, Loaded, Table, Text } from '../../ui';
  import { isPaused, type Pauses } from './pauses';
  import WorkAction from './WorkAction.svelte';

  let { pauses }: { pauses: Pauses } = $props();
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
              <td></td>
            </tr>
          </thead>
          <tbody>
            {#each items as { name, cron, last, next } (name)}
              <tr>
                <th><Text value={name} /></th>
                <td><Text mono value={cron} /></td>
                <td class="num">{format.time(last)}</td>
                <td class="num">
                  {#if isPaused(pauses, 'schedule', name)}<Badge tone="warn">
                      {t('deliveries.state.paused-by-operator')}
                    </Badge>{:else if next}
                    <span class="dim small">{format.ago(next, clock.now)} ·</span>
                    {format.time(next)}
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
                <td class="num buttons">
                  {#if isPaused(pauses, 'schedule', name)}
                    <WorkAction verb="resume" kind="schedule" {name} ondone={pauses.refresh} />
                  {:else}
                    <WorkAction verb="run" kind="schedule" {name} ondone={schedules.refresh} />
                    <WorkAction verb="pause" kind="schedule" {name} ondone={pauses.refresh} />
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
