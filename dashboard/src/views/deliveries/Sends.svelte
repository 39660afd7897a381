<script lang="ts">
  import { cluster, get, load, poll, route, session, setQuery, t, type Schemas } from '../../lib';
  import { Button, Card, Empty, Loaded, T } from '../../ui';
  import Pager from './Pager.svelte';
  import type { Pauses } from './pauses';
  import { jobsOf } from './reports';
  import SendBacklogs from './SendBacklogs.svelte';
  import SendTable from './SendTable.svelte';
  import WorkAction from './WorkAction.svelte';

  let { pauses }: { pauses: Pauses } = $props();
  const filter = $derived(route.query.command);
  const ask = () =>
    get<Schemas['CatgaSends']>('/cluster/sends', {
      byTime: true,
      command: filter,
      from: route.query.sendsFrom,
      limit: 8,
    });
  const unfiltered = poll(() => (filter ? undefined : ask()));
  // The node passes over the sends of all other commands, so this is a scan.
  const filtered = load(() => (filter ? ask() : undefined));
  const sends = $derived(filter ? filtered : unfiltered);
  const backlogs = $derived(jobsOf(cluster.data)?.backlogs ?? []);
  const waiting = $derived(jobsOf(cluster.data)?.waitingSends);
  const catalog = load(() => get<Schemas['CatgaCatalog']>('/cluster/catalog'));
  const commands = $derived([
    ...new Set([
      ...(filter ? [filter] : []),
      ...(sends.data?.items ?? []).map((it) => it.command),
      ...(catalog.data?.messages ?? []).filter((it) => it.kind === 'command').map((it) => it.name),
    ]),
  ]);
  let chosen = $state<string>();
  const name = $derived(chosen ?? commands[0]);
</script>

{#if backlogs.length}<SendBacklogs {backlogs} {pauses} />{/if}
<Card title={t('deliveries.sends')}>
  {#snippet aside()}
    {#if waiting}{t('deliveries.waitingSends', { count: waiting })}{/if}
    <select
      aria-label={t('deliveries.filterSends')}
      bind:value={
        () => filter ?? '', (command) => setQuery({ command: command || null, sendsFrom: null })
      }
    >
      <option value="">{t('deliveries.allCommands')}</option>
      {#each [...commands].sort() as command (command)}<option>{command}</option>{/each}
    </select>
    {#if filter}<Button
        icon="refresh"
        label={t('deliveries.refreshSends')}
        onclick={filtered.refresh}
      />{/if}
    <Pager name="sendsFrom" next={sends.data?.next} />
    {#if name}<WorkAction verb="pause" kind="send" {name} ondone={pauses.refresh}>
        <label class="row wrap">
          {t('deliveries.command')}
          <select bind:value={() => name, (it) => (chosen = it)}>
            {#each commands as command (command)}<option>{command}</option>{/each}
          </select>
        </label>
      </WorkAction>{/if}
  {/snippet}
  <Loaded of={sends}>
    {#snippet children({ items, next })}
      {#if items.length}
        <SendTable sends={items} {pauses} />
      {:else if next || (waiting && !session.may('reader'))}
        <!-- A page may end early among cancelled or other sends. A viewer does not get `next`. -->
        <Empty icon="command" title={t('deliveries.noSendsHere')} />
      {:else if route.query.sendsFrom}
        <Empty icon="command" title={t('ui.noMore')} />
      {:else if filter}
        <Empty icon="command" title={t('deliveries.noSendsOf', { command: filter })} />
      {:else}
        <Empty icon="command" title={t('deliveries.noSends')}>
          <T key="deliveries.noSends.hint" />
        </Empty>
      {/if}
    {/snippet}
  </Loaded>
</Card>
