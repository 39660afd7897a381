<script lang="ts">
  import { format, get, href, poll, t, type Schemas } from '../../lib';
  import { Badge, Button, Card, Empty, Loaded, Table, Text } from '../../ui';

  const FIRST = 5;

  const hot = poll(() => get<Schemas['CatgaHotStreams']>('/cluster/hot-streams'), 5000);
  let showsAll = $state(false);
</script>

<Card title={t('performance.hot')}>
  {#snippet aside()}
    {#if hot.data}
      {t('performance.hot.period', { time: format.duration(Math.round(hot.data.seconds) * 1000) })}
      {#if hot.data.items.length > FIRST && !showsAll}
        <Button quiet onclick={() => (showsAll = true)}>
          {t('performance.showAll', { count: hot.data.items.length })}
        </Button>
      {/if}
    {/if}
  {/snippet}
  <Loaded of={hot}>
    {#snippet children({ items, waitedMs })}
      {#if items.length}
        <Table label={t('performance.hot')}>
          <thead>
            <tr>
              <th>{t('performance.stream')}</th>
              <th>{t('performance.hot.share')}</th>
              {#each ['commands', 'wait', 'conflicts'] as const as column (column)}
                <th class="num">{t(`performance.hot.${column}`)}</th>
              {/each}
            </tr>
          </thead>
          <tbody>
            {#each showsAll ? items : items.slice(0, FIRST) as item, index (index)}
              {const share = $derived(waitedMs ? item.waitedMs / waitedMs : 0)}
              <tr>
                <td class="wrap">
                  {#if item.view != null}
                    <Badge>{t('performance.view')}</Badge>
                    <Text mono value={item.view} max={120} />
                  {:else if item.category == null}
                    <Badge>{t('performance.tag')}</Badge>
                    {#if item.name !== undefined}<Text mono value={item.name} max={120} />{/if}
                  {:else if item.name === undefined}
                    {t('performance.hot.unnamed', { category: item.category })}
                  {:else}
                    <a class="link" href={href(['history'], { stream: item.name })}>
                      <Text mono value={item.name} max={120} />
                    </a>
                  {/if}
                </td>
                <td>
                  <div class="row">
                    <div class="share"><i style:width="{100 * share}%"></i></div>
                    {format.percent(share)}
                  </div>
                </td>
                <td class="num">{format.compact(item.commands)}</td>
                <td class="num">{format.duration(item.waitedMs / item.commands)}</td>
                <td class="num">{format.compact(item.conflicts)}</td>
              </tr>
            {/each}
          </tbody>
        </Table>
      {:else}
        <Empty icon="check" tone="good" title={t('performance.hot.none')} />
      {/if}
    {/snippet}
  </Loaded>
</Card>

<style>
  .share {
    width: 140px;
    height: 6px;
    border-radius: 3px;
    background: var(--soft);
    overflow: hidden;
  }
  .share i {
    display: block;
    height: 100%;
    background: var(--warn-bar);
  }
</style>
