<!-- @component What is wrong with sagas, how many are open, and the search. -->
<script lang="ts">
  import { clock, format, get, load, route, session, t, type Schemas } from '../../lib';
  import { Button, Card, Empty, Loaded, Page, Table, Text } from '../../ui';
  import Groups from './Groups.svelte';
  import { STATE_TONES, type SagaState } from './run';
  import Search from './Search.svelte';

  const OPEN = (Object.keys(STATE_TONES) as SagaState[]).filter((it) => it !== 'ended');
  const found = load(() =>
    get<Schemas['CatgaSagaGroups'] | Schemas['CatgaSagaCounts']>('/cluster/sagas', {
      group: 'cause',
      command: route.query.command,
    }),
  );
  const commands = $derived([...new Set(found.data?.counts.map((it) => it.command))]);
  const catalog = load(() => get<Schemas['CatgaCatalog']>('/cluster/catalog'));
  const declared = $derived(
    catalog.data?.messages.flatMap((it) => (it.handler === 'saga' ? it.name : [])) ?? [],
  );
  const mayRead = $derived(session.may('reader'));
  let search = $state<{ refresh: () => Promise<void> }>();

  const refresh = () => Promise.all([found.refresh(), search?.refresh()]);
</script>

<Page crumbs={[{ label: t('sagas.title') }]}>
  {#snippet actions()}
    {#if found.at}<span class="dim small">
        {t('sagas.read', { ago: format.ago(found.at, Math.max(found.at, clock.now)) })}
      </span>{/if}
    <Button icon="refresh" onclick={refresh}>{t('sagas.refresh')}</Button>
  {/snippet}
  <h1>{t('sagas.title')}</h1>
  <Card
    title={route.query.command
      ? t('sagas.byCause.of', { command: route.query.command })
      : t('sagas.byCause')}
  >
    <Loaded of={found}>
      {#snippet children(data)}
        {#if data.groups.length}
          <Groups found={data} ondone={refresh} />
        {:else if data.complete}
          <Empty
            icon="check"
            tone="good"
            title={t(route.query.command ? 'sagas.allWell.of' : 'sagas.allWell')}
          />
        {:else}
          <Empty icon="search" title={t('sagas.allWell.partly')} />
        {/if}
      {/snippet}
    </Loaded>
  </Card>
  {#if !mayRead && found.data && commands.length}
    {const { counts, complete } = $derived(found.data)}
    <Card title={t(complete ? 'sagas.open' : 'sagas.open.atLeast')}>
      <Table label={t('sagas.open')}>
        <thead>
          <tr>
            <th>{t('sagas.command')}</th>{#each OPEN as state (state)}<th class="num">
                {t(`sagas.state.${state}`)}
              </th>{/each}
          </tr>
        </thead>
        <tbody>
          {#each commands as command (command)}
            <tr>
              <th scope="row"><Text value={command} max={60} /></th>
              {#each OPEN as state (state)}
                {const count = $derived(
                  counts.find((it) => it.command === command && it.state === state)?.count,
                )}
                <td class="num {count ? STATE_TONES[state] : 'dim'}">
                  {format.number(count ?? (complete ? 0 : undefined))}
                </td>
              {/each}
            </tr>
          {/each}
        </tbody>
      </Table>
    </Card>
  {/if}
  {#if mayRead}<Search
      commands={[...new Set([...commands, ...declared])]}
      counted={found.data}
      bind:this={search}
    />{:else}<p class="dim">
      {t('sagas.forReaders')}
    </p>{/if}
</Page>

<style>
  .num {
    width: 13%;
  }
</style>
