<!-- @component The chosen cause with its caller, and the event and the state that belong to it. -->
<script lang="ts">
  import { format, get, href, load, path, t, type Schemas } from '../../lib';
  import { Badge, Button, Json, Loaded, Notice, Text, Tile } from '../../ui';
  import EventPanel from '../history/EventPanel.svelte';
  import { cursor, treeLink, type Recorded } from '../history/events';
  import Facts from '../history/Facts.svelte';
  import { sagaLink } from '../sagas/links';
  import type { Cause, Tree } from './tree';
  import { aboutOf, iconOf, linkAt, nameOf, toneOf } from './wording';

  let { tree, cause }: { tree: Tree; cause: Cause } = $props();
  const effect = $derived(tree.effectOf(cause));
  const position = $derived(
    cause.event
      ? cursor({ position: cause.position ?? '', index: cause.event.index })
      : effect?.position,
  );
  const recorded = load(() =>
    position ? get<Schemas['HistoryEffect']>(path`/cluster/history/events/${position}`) : undefined,
  );
  const actor = $derived(tree.causes.get(cause.parent ?? ''));
  const link = (event: Recorded) => treeLink(cursor(event));
  const application = $derived(cause.remote?.application);
  const remoteLink = $derived.by(() => {
    if (!application) return undefined;
    if (cause.remote?.position)
      return linkAt(application, 'debugger', { position: cause.remote.position });
    return effect?.correlation
      ? linkAt(application, 'history', { correlation: effect.correlation })
      : undefined;
  });
  const isDelivery = $derived(
    ['subscriber', 'send'].includes(cause.kind) &&
      !['done', 'dropped', 'rejected'].includes(cause.state),
  );
</script>

{#if cause.event && recorded.data?.events[0]}
  <EventPanel event={recorded.data.events[0]} {link}>
    {#if actor?.name}<dt>{t(`debugger.kind.${actor.kind}`)}</dt>
      <dd><Text value={actor.name} /></dd>{/if}
  </EventPanel>
{:else if cause.event}
  <section><Loaded of={recorded}><p class="dim">{t('history.gone')}</p></Loaded></section>
{:else}
  <section class="stack">
    <div class="row">
      <Tile icon={iconOf(cause)} tone={toneOf(cause)} />
      <h2><Text value={nameOf(cause)} max={80} /></h2>
      <span class="end">
        <Badge tone={toneOf(cause)}>{t(`debugger.state.${cause.state}`)}</Badge>
      </span>
    </div>
    {#if cause.error}<Notice tone={toneOf(cause)}><Text value={cause.error} /></Notice>{/if}
    <dl>
      {#if aboutOf(cause, tree)}<dt>{t('debugger.what')}</dt>
        <dd>{aboutOf(cause, tree)}</dd>{/if}
      {#if cause.began && cause.began !== effect?.at}<dt>{t('debugger.began')}</dt>
        <dd>{format.time(cause.began)}</dd>{/if}
      {#if cause.failures}<dt>{t('debugger.failedAttempts')}</dt>
        <dd>{format.number(cause.failures)}</dd>{/if}
      {#if cause.remote?.position}<dt>{t('debugger.remotePosition')}</dt>
        <dd><Text value={cause.remote.position} mono /></dd>{/if}
      {#if effect}<Facts of={effect} />{/if}
    </dl>
    {#if cause.kind === 'subscriber' && !effect}<p class="dim small">
        {t('debugger.fromCursor')}
        {#if cause.state === 'done'}{t('debugger.onlyPassed')}{/if}
      </p>{/if}
    {#if cause.kind === 'command' && !cause.name}<p class="dim small">
        {t('debugger.nameless')}
      </p>{/if}
    {#if application && !linkAt(application, '', {})}<p class="dim small">
        {t('debugger.noLink', { application })}
      </p>{/if}
    {#if cause.saga ?? cause.awaited ?? remoteLink ?? isDelivery}
      <div class="row wrap">
        {#if cause.saga}<Button icon="saga" href={sagaLink(cause.saga)}>
            {t('debugger.openSaga')}
          </Button>{/if}
        {#if cause.awaited}<Button icon="tree" href={treeLink(cause.awaited)}>
            {t('debugger.openAwaited')}
          </Button>{/if}
        {#if remoteLink}<Button icon="link" href={remoteLink}>
            {t('debugger.openRemote', { application })}
          </Button>{/if}
        {#if isDelivery}<Button icon="inbox" href={href(['deliveries'])}>
            {t('debugger.openDeliveries')}
          </Button>{/if}
      </div>
    {/if}
  </section>
  {#if position}
    <section class="stack">
      <h3>{t('debugger.recorded')}</h3>
      <Loaded of={recorded}>
        {#snippet children({ events })}
          {#each events.slice(0, 20) as event (event.index)}
            <p class="small">
              <b><Text value={event.name} /></b>
              <span class="dim">
                {t('debugger.about.event', { stream: event.stream, version: event.version })}
              </span>
            </p>
            <Json value={event.data} />
          {:else}
            <p class="dim">{t('debugger.noEvents')}</p>
          {/each}
          {#if events.length > 20}<p class="dim">
              {t('debugger.moreEvents', { count: events.length - 20 })}
            </p>{/if}
        {/snippet}
      </Loaded>
    </section>
  {/if}
{/if}

<style>
  section {
    gap: 10px;
    overflow-wrap: anywhere;
  }
  h2 {
    font-size: 15px;
  }
</style>
