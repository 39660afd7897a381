<!-- @component The aggregates, the unique and blind indexes, the schedules and the singletons of the catalog. -->
<script lang="ts">
  import { t, tOr, type Schemas } from '../../lib';
  import { Card, Table, Text } from '../../ui';

  type Lists = 'aggregates' | 'indexes' | 'schedules' | 'singletons';
  type Column = 'name' | 'kind' | 'events' | 'indexes' | 'cron' | 'sends';

  let { aggregates, indexes, schedules, singletons }: Pick<Schemas['CatgaCatalog'], Lists> =
    $props();
</script>

{#snippet head(columns: Column[])}
  <thead>
    <tr>
      {#each columns as column (column)}<th>{t(`catalog.${column}`)}</th>{/each}
    </tr>
  </thead>
{/snippet}

{#snippet names(all: string[])}
  <td class="wrap">
    <div class="row wrap list">
      {#each all as name (name)}<Text mono value={name} />{/each}
    </div>
  </td>
{/snippet}

{#if aggregates.length}
  <Card title={t('catalog.aggregates')}>
    <Table label={t('catalog.aggregates')}>
      {@render head(['name', 'events', 'indexes'])}
      <tbody>
        {#each aggregates as aggregate (aggregate.name)}
          <tr>
            <th scope="row"><Text value={aggregate.name} /></th>
            {@render names(aggregate.events)}
            {@render names(aggregate.indexes)}
          </tr>
        {/each}
      </tbody>
    </Table>
  </Card>
{/if}
{#if indexes.length}
  <Card title={t('catalog.lookups')}>
    <Table label={t('catalog.lookups')}>
      {@render head(['name', 'kind'])}
      <tbody>
        {#each indexes as { name, kind } (`${kind} ${name}`)}
          <tr>
            <th scope="row"><Text value={name} /></th>
            <td class="dim">{tOr(`catalog.kind.${kind}`, {}, kind)}</td>
          </tr>
        {/each}
      </tbody>
    </Table>
  </Card>
{/if}
{#if schedules.length || singletons.length}
  <Card title={t('catalog.work')}>
    <Table label={t('catalog.work')}>
      {@render head(['name', 'kind', 'cron', 'sends'])}
      <tbody>
        {#each schedules as { name, cron, command } (name)}
          <tr>
            <th scope="row"><Text value={name} /></th>
            <td class="dim">{t('catalog.kind.schedule')}</td>
            <td><Text mono value={cron} /></td>
            <td><Text value={command} /></td>
          </tr>
        {/each}
        {#each singletons as name (name)}
          <tr>
            <th scope="row"><Text value={name} /></th>
            <td class="dim" colspan="3">{t('catalog.kind.singleton')}</td>
          </tr>
        {/each}
      </tbody>
    </Table>
  </Card>
{/if}

<style>
  .row.list {
    gap: 4px 18px;
  }
</style>
