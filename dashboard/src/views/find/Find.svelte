<script lang="ts">
  import { format, get, go, href, load, route, t, type Schemas } from '../../lib';
  import { lookUps } from '../../lib/route.svelte';
  import {
    Button,
    Card,
    CommandLine,
    Empty,
    Loaded,
    Page,
    Text,
    Tile,
    type IconName,
  } from '../../ui';
  import { streamLink, treeLink } from '../history/events';
  import Awaits from '../sagas/Awaits.svelte';
  import { sagaLink } from '../sagas/links';
  import Standing from '../sagas/Standing.svelte';
  import Lookup from './Lookup.svelte';
  import { bare, named } from './names';
  import { looked, PAGES_MAX, Scan } from './scan.svelte';

  type Found = Schemas['CatgaFoundIds'];
  const id = $derived(route.query.q ?? '');
  type Match = ReturnType<typeof matches>[number];
  type Result = Found & { all: Match[]; pages: number };
  /** The most matches with which a search goes on by itself. */
  const MATCHES_MAX = 20;
  const scan = new Scan();
  /** The result that the next read continues. */
  let former: Result | undefined;
  const found = load(() => {
    void lookUps.count;
    return id ? search(id) : undefined;
  });
  // Some lists wait for a leader, so the history does not wait for them.
  const names = load(() => (id ? named(id) : undefined));

  async function search(id: string): Promise<Result> {
    const { all = [], examined = 0, next } = former ?? {};
    let pages = former?.pages ?? 0;
    former = undefined;
    const fresh = (page: Found) =>
      matches(page).filter((it) => !all.some(({ link }) => link === it.link));
    const page = await scan.read(
      (from) => {
        pages++;
        return get<Found>('/cluster/history/find', { id, from: from ?? next });
      },
      (page) => !fresh(page).length && (!!next || !names.data?.length),
    );
    return { ...page, pages, examined: examined + page.examined, all: [...all, ...fresh(page)] };
  }

  function searchOn() {
    former = found.data;
    void found.refresh();
  }

  function matches({ streams, sagas, sends, events, position, correlated }: Found) {
    const match = (
      icon: IconName,
      name: string,
      about: string,
      link: string,
      saga?: Found['sagas'][number],
    ) => ({
      icon,
      name,
      about,
      link,
      saga,
    });
    return [
      ...sagas.map((saga) =>
        match(
          'saga',
          saga.command,
          t(saga.principal ? 'find.sagaOf' : 'find.saga', {
            key: saga.key,
            principal: saga.principal,
            time: format.time(saga.began),
          }),
          sagaLink(saga),
          saga,
        ),
      ),
      ...streams.map(({ stream, version, event }) =>
        match('list', stream, t('find.stream', { version, event }), streamLink(stream)),
      ),
      ...sends.map((send) => match('clock', send, t('find.send'), href(['deliveries'], { send }))),
      ...events.map(({ stream, event, at, matched }) =>
        match(
          'event',
          stream,
          (matched ? `${matched} · ` : '') + t('find.event', { event, time: format.time(at) }),
          streamLink(stream),
        ),
      ),
      ...(position ? [match('tree', position, t('find.effect'), treeLink(position))] : []),
      ...(correlated
        ? [
            match(
              'link',
              id,
              t('find.correlation', correlated),
              href(['history'], { correlation: bare(id) }),
            ),
          ]
        : []),
    ];
  }

  const all = $derived([...(names.data ?? []), ...(found.data?.all ?? [])]);
  // A few matches are shown at once, but do not end the search. The key of a saga may also be the
  // number in an older saga, or in an event.
  $effect(() => {
    const { all = [], next, pages = 0 } = found.data ?? {};
    if (next && all.length && all.length <= MATCHES_MAX && pages < PAGES_MAX) searchOn();
  });
  $effect(() => {
    const [only, other] = all;
    if (only && !other && names.data && found.data?.complete) go(only.link, { replace: true });
  });
</script>

<Page crumbs={[{ label: t('find.title') }, ...(id ? [{ label: id }] : [])]}>
  <h1>{t('find.title')}</h1>
  <Lookup {id} />
  <Loaded of={found}>
    {#snippet children(page)}
      <Card>
        {#each all as { icon, name, about, link, saga } (link)}
          <a class="row wrap" href={link}>
            <Tile {icon} tone="accent" /><b><Text value={name} max={120} /></b>{#if saga}<Standing
                {saga}
              />{/if}<span class="dim">
              {about}
            </span>
            {#if saga}<p class="dim small"><Awaits {saga} /></p>{/if}
          </a>
        {:else}
          <Empty icon="search" title={t(page.complete ? 'find.nothing' : 'find.nothing.yet')}>
            {t('find.nothingHint')}
          </Empty>
        {/each}
      </Card>
      <div class="row wrap">
        <span class="dim">
          {looked(page)}
          {t(page.complete ? 'find.complete' : 'find.atLeast')}
        </span>
        {#if page.next}<Button icon="next" disabled={found.loading} onclick={searchOn}>
            {t('sagas.searchOn')}
          </Button>{/if}
      </div>
      <CommandLine args={['history', 'find']} operands={[id]} />
    {/snippet}
  </Loaded>
  {#if scan.progress}<span class="dim">{looked(scan.progress)}</span>{/if}
</Page>

<style>
  a {
    padding: 10px 14px;
    overflow-wrap: anywhere;
    outline-offset: -2px;
  }
  p {
    flex-basis: 100%;
  }
  a + a {
    border-top: 1px solid var(--soft);
  }
  a:hover {
    background: var(--sunk);
    text-decoration: none;
  }
</style>
