<!-- @component The events of a stream, of a correlation id or of all streams, the newest first. -->
<script lang="ts">
  import {
    format,
    get,
    href,
    load,
    path,
    poll,
    Problem,
    route,
    setQuery,
    t,
    type Schemas,
  } from '../../lib';
  import { Button, CommandLine, Dot, Empty, Loaded, Page, Table, Text } from '../../ui';
  import ExportDialog from '../incident/ExportDialog.svelte';
  import EventPanel from './EventPanel.svelte';
  import { callerOf, cursor, treeLink, type Recorded } from './events';
  import GoToVersion from './GoToVersion.svelte';
  import Split from './Split.svelte';

  /** The parent makes a new component when these change. */
  let { stream, correlation }: { stream?: string | undefined; correlation?: string | undefined } =
    $props();
  /** The most events that stay while new ones arrive. */
  const KEPT = 1000;
  let known: { events: Recorded[]; before?: string | undefined } | undefined;
  let wantsEarlier = false;

  async function read() {
    const [newest, before] = [known?.events[0], wantsEarlier ? known?.before : undefined];
    const after = before || !newest ? undefined : cursor(newest);
    const page = await get<Schemas['HistoryPage']>('/cluster/history/events', {
      stream,
      correlation,
      backwards: true,
      before,
      after,
    });
    const next = page.hasMore
      ? (new URLSearchParams(page.next).get('before') ?? undefined)
      : undefined;
    // Another request has changed the list meanwhile.
    if (known && (known.events[0] !== newest || (before && known.before !== before))) return known;
    if (known && before)
      [known, wantsEarlier] = [{ events: [...known.events, ...page.events], before: next }, false];
    else if (!known || !after || page.hasMore) known = { events: page.events, before: next };
    else if (page.events.length) {
      const all = [...page.events, ...known.events];
      const last = all[Math.max(KEPT, known.events.length) - 1];
      known = last
        ? { events: all.slice(0, all.indexOf(last) + 1), before: cursor(last) }
        : { ...known, events: all };
    }
    return known;
  }

  async function effectAt(place: string): Promise<Schemas['HistoryEffect']> {
    try {
      return await get(path`/cluster/history/events/${place}`);
    } catch (error) {
      // Only the route of the causes has a code for each way in which a position is wrong.
      if (Problem.from(error).code === 'invalid-message')
        await get(path`/cluster/history/causes/${place}`);
      throw error;
    }
  }

  // The search for a correlation id is a scan.
  // svelte-ignore state_referenced_locally
  const feed = (correlation ? load : poll)(read);
  const at = $derived(route.query.at);
  const listed = $derived(feed.data?.events.find((event) => cursor(event) === at));
  const isUnlisted = $derived(at !== undefined && feed.data !== undefined && !listed);
  const unlisted = load(() => (isUnlisted ? effectAt(at ?? '') : undefined));
  const chosen = $derived(listed ?? unlisted.data?.events[0]);
  const title = $derived(stream ?? correlation ?? t('history.newEvents'));
  const isAll = $derived(!stream && !correlation);
  const hidesOwn = $derived(isAll && route.query.own === undefined);
  const link = (event: Recorded) => href(['history'], { ...route.query, at: cursor(event) });

  // The choice stays where it is while new events arrive.
  $effect(() => {
    const newest =
      feed.data?.events.find((it) => !it.stream.startsWith('catga.')) ?? feed.data?.events[0];
    if (at === undefined && newest) setQuery({ at: cursor(newest) });
  });
</script>

<Page fill crumbs={[{ label: t('history.title'), href: href(['history']) }, { label: title }]}>
  {#snippet actions()}
    {#if chosen}
      {#if !chosen.stream.startsWith('catga.')}<ExportDialog
          streams={[chosen.stream]}
          position={chosen.position}
        />{/if}
      <Button primary icon="tree" href={treeLink(cursor(chosen))}>{t('history.showCauses')}</Button>
    {/if}
  {/snippet}
  <Split>
    {#snippet head()}
      <h1><Text value={title} max={200} /></h1>
      <div class="row dim">
        {#if correlation}
          {t('history.correlated')}
          <span class="end">
            <Button icon="refresh" onclick={feed.refresh}>{t('history.refresh')}</Button>
          </span>
        {:else}<Dot tone={feed.problem ? 'warn' : 'good'} />{t('history.live')}{/if}
        {#if isAll}
          <label class="row end">
            <input
              type="checkbox"
              checked={!hidesOwn}
              onchange={() => setQuery({ own: hidesOwn ? 'shown' : undefined })}
            />{t('history.own')}
          </label>
        {/if}
      </div>
      {#if stream}<GoToVersion {stream} />{/if}
    {/snippet}
    <Loaded of={feed}>
      {#snippet children({ events, before })}
        {const shown = $derived(
          events.filter((it) => !hidesOwn || !it.stream.startsWith('catga.')),
        )}
        {#if shown.length}
          <Table label={t('history.events')}>
            <thead>
              <tr>
                <th>{t('history.event')}</th>
                <th>{t(stream ? 'history.versionColumn' : 'history.stream')}</th>
                <th>{t('history.caller')}</th>
                <th class="num">{t('history.recorded')}</th>
              </tr>
            </thead>
            <tbody>
              {#each shown as event (cursor(event))}
                <tr class={{ chosen: cursor(event) === at }}>
                  <th>
                    <a
                      class={{ dim: !stream && event.stream.startsWith('catga.') }}
                      href={link(event)}
                      aria-current={cursor(event) === at}
                    >
                      <Text value={event.name} max={40} />
                    </a>
                  </th>
                  <td>
                    {#if stream}{format.number(event.version)}{:else}<Text
                        value={event.stream}
                        max={28}
                      />{/if}
                  </td>
                  <td style:white-space="normal">
                    <Text value={callerOf(event, false)} max={50} />
                  </td>
                  <td class="num dim">{format.time(event.at)}</td>
                </tr>
              {/each}
            </tbody>
          </Table>
        {:else}
          <Empty icon="event" title={t('history.noEvents')}>
            {t(before ? 'history.noEventsYet' : 'history.noEventsHint')}
          </Empty>
        {/if}
        <div class="foot stack">
          {#if before}
            <div>
              <Button icon="down" onclick={() => ((wantsEarlier = true), feed.refresh())}>
                {t('history.earlier')}
              </Button>
            </div>
          {/if}
          {#if stream}<CommandLine args={['history', 'show']} operands={[stream]} />{/if}
        </div>
      {/snippet}
    </Loaded>
    {#snippet details()}
      {#if chosen}<EventPanel event={chosen} {link} />
      {:else if isUnlisted}<section>
          <Loaded of={unlisted}><p class="dim">{t('history.gone')}</p></Loaded>
        </section>{/if}
    {/snippet}
  </Split>
</Page>

<style>
  tr {
    position: relative;
  }
  a::after {
    position: absolute;
    inset: 0;
    content: '';
  }
  .foot {
    padding: 16px 20px;
  }
</style>
