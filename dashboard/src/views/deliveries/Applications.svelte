<!-- @component The applications that this one imports, and those that copy its events. Most programs have neither. -->
<script lang="ts">
  import { cluster, format, get, poll, t, type Schemas } from '../../lib';
  import { Action, Badge, Card, Loaded, Table, Text } from '../../ui';
  import { importsOf } from './reports';

  const importers = poll(() => get<Schemas['CatgaImporters']>('/cluster/importers'), 10_000);
  const imports = $derived(importsOf(cluster.data));
  const isNeeded = $derived(imports.length > 0 || Boolean(importers.data?.items.length));
  const select = ['import-postponed:subject', 'import-lag:subject', 'export-lag:subject'];
  const series = poll(
    () =>
      isNeeded
        ? get<Schemas['CatgaSeries']>('/cluster/series', { seconds: 60, points: 6, select })
        : undefined,
    10_000,
  );

  function known(metric: string, subject: string): number[] {
    const line = series.data?.series.find((it) => it.metric === metric && it.subject === subject);
    return line?.values.filter((value) => value != null) ?? [];
  }

  /** A count that was always zero has no series. */
  function postponed(name: string): number | undefined {
    if (!series.data?.seconds.some(Boolean)) return undefined;
    return known('import-postponed', name).reduce((sum, value) => sum + value, 0);
  }
</script>

{#if isNeeded}
  <div class="columns">
    {#if imports.length}
      <Card title={t('deliveries.imports')}>
        {#snippet aside()}{t('deliveries.lastMinute')}{/snippet}
        <Table label={t('deliveries.imports')}>
          <thead>
            <tr>
              <th>{t('deliveries.application')}</th>
              <th>{t('deliveries.state')}</th>
              <th class="num">{t('deliveries.postponed')}</th>
              <th class="num">{t('deliveries.copyLag')}</th>
            </tr>
          </thead>
          <tbody>
            {#each imports as { name, downOn } (name)}
              {const lag = $derived(known('import-lag', name).at(-1))}
              <tr>
                <th><Text value={name} /></th>
                <td>
                  <Badge tone={downOn.length ? 'bad' : 'good'}>
                    {downOn.length
                      ? t('deliveries.breakerOpen', { nodes: format.list(downOn) })
                      : t('deliveries.breakerClosed')}
                  </Badge>
                </td>
                <td class={['num', { warn: postponed(name) }]}>{format.number(postponed(name))}</td>
                <td class="num">{format.duration(lag && lag * 1000)}</td>
              </tr>
            {/each}
          </tbody>
        </Table>
      </Card>
    {/if}
    {#if importers.data?.items.length}
      <Card title={t('deliveries.importers')}>
        <Loaded of={importers}>
          {#snippet children({ items })}
            <Table label={t('deliveries.importers')}>
              <thead>
                <tr>
                  <th>{t('deliveries.application')}</th>
                  <th>{t('deliveries.cursor')}</th>
                  <th class="num">{t('deliveries.behind')}</th>
                  <td></td>
                </tr>
              </thead>
              <tbody>
                {#each items as { application, position } (application)}
                  <tr>
                    <th><Text value={application} /></th>
                    <td><Text mono value={position} /></td>
                    <td class="num">{format.number(known('export-lag', application).at(-1))}</td>
                    <td class="num">
                      <Action
                        label={t('deliveries.forget')}
                        title={t('deliveries.forget.title', { application })}
                        args={['exports', 'remove']}
                        operands={[application]}
                      >
                        {t('deliveries.forget.effect')}
                      </Action>
                    </td>
                  </tr>
                {/each}
              </tbody>
            </Table>
          {/snippet}
        </Loaded>
      </Card>
    {/if}
  </div>
{/if}
