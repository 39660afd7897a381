<script lang="ts">
  import {
    cluster,
    format,
    get,
    load,
    poll,
    route,
    session,
    setQuery,
    t,
    type Schemas,
  } from '../../lib';
  import { Card, Empty, Loaded, T } from '../../ui';
  import Pager from './Pager.svelte';
  import type { Pauses } from './pauses';
  import { jobsOf } from './reports';
  import SendBacklogs from './SendBacklogs.svelte';
  import SendDialog from './SendDialog.svelte';
  import SendTable from './SendTable.svelte';
  import WorkAction from './WorkAction.svelte';

  interface Props {
    pauses: Pauses;
    /** Called after an operator has changed a send. */
    onchange: () => unknown;
  }

  /** A page passes over only some thousand other sends. So many empty ones are skipped. */
  const EMPTY_PAGES_MAX = 10;

  let { pauses, onchange }: Props = $props();
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const filter = $derived(route.query.command);
  const since = $derived(route.query.since);
  const unfiltered = poll(() => (filter ? undefined : ask()));
  // The node passes over the sends of all other commands, so this is asked less often.
  const filtered = poll(() => (filter ? ask() : undefined), 5000);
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
  /** The command that the open dialog would pause. */
  let chosen = $state<string>();
  const name = $derived(chosen ?? commands[0]);

  async function ask() {
    const query = { byTime: true, command: filter, since, limit: 20 };
    const read = (from?: string) =>
      get<Schemas['CatgaSends']>('/cluster/sends', { ...query, from });
    let page = await read(route.query.sendsFrom);
    for (let left = EMPTY_PAGES_MAX; left && !page.items.length && page.next; left--)
      page = await read(page.next);
    return page;
  }

  function showFrom(local: string) {
    const time = new Date(local).getTime();
    // While a year is typed, it is 2, 20 and 202.
    if (time < 0) return;
    setQuery({ since: time ? new Date(time).toISOString() : null, sendsFrom: null });
  }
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
    <label>
      {t('deliveries.dueFrom', { zone })}
      <input
        type="datetime-local"
        value={format.local(since)}
        onchange={(event) => showFrom(event.currentTarget.value)}
      />
    </label>
    <Pager name="sendsFrom" next={sends.data?.next} />
    {#if name}<WorkAction
        verb="pause"
        kind="send"
        {name}
        ondone={pauses.refresh}
        onclose={() => (chosen = undefined)}
      >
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
        <SendTable label={t('deliveries.sends')} sends={items} {pauses} />
      {:else if next || (waiting && !session.may('reader'))}
        <!-- A page may end early among cancelled or other sends. A viewer does not get `next`. -->
        <Empty icon="command" title={t('deliveries.noSendsHere')} />
      {:else if route.query.sendsFrom}
        <Empty icon="command" title={t('ui.noMore')} />
      {:else if since}
        <Empty
          icon="command"
          title={t('deliveries.noSendsSince', { time: format.time(since, false) })}
        />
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
{#if session.may('reader')}<SendDialog
    {pauses}
    onchange={() => Promise.all([sends.refresh(), onchange()])}
  />{/if}
