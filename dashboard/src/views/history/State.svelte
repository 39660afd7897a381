<!-- @component The state of an aggregate around one of its events. -->
<script lang="ts">
  import { get, load, t, type Schemas } from '../../lib';
  import { Choice, Copy, Loaded, T, Text } from '../../ui';
  import { cursor, type Recorded } from './events';
  import { fieldsOf } from './fields';
  import Fields from './Fields.svelte';

  /** `link` leads to another event of the stream. */
  let { event, link }: { event: Recorded; link: (event: Recorded) => string } = $props();
  const SIDES = ['difference', 'before', 'after'] as const;
  let side = $state<(typeof SIDES)[number]>('difference');
  const category = $derived(event.stream.split('/')[0] ?? '');
  const served = load(() => get<Schemas['CatgaAggregates']>('/cluster/history/aggregates'));
  const isServed = $derived(served.data?.categories.includes(category));
  const registration = $derived(
    `.history::<${category.replace(/(?:^|[\W_]+)(\w)/g, (_, first: string) => first.toUpperCase())}>()`,
  );

  const neighbours = load(() => {
    const { stream } = event;
    const page = (query: object) =>
      get<Schemas['HistoryPage']>('/cluster/history/events', { stream, limit: 4, ...query });
    if (!isServed) return undefined;
    const [own, at] = [event, cursor(event)];
    return Promise.all([page({ before: at, backwards: true }), page({ after: at })]).then(
      ([before, after]) => {
        const earlier = before.events.slice(0, Math.max(2, 4 - after.events.length)).reverse();
        return [...earlier, own, ...after.events].slice(0, 5);
      },
    );
  });

  async function read(stream: string, version: number, shown: typeof side) {
    const { from, changes } = await get<Schemas['HistoryStateChanges']>('/cluster/history/diff', {
      stream,
      to: version,
    });
    if (shown === 'before' && !from) return { fields: [], unsearched: 0, isSame: false };
    const { state, origins } = await get<Schemas['HistoryState']>('/cluster/history/state', {
      stream,
      version: shown === 'before' ? version - 1 : version,
      origins: true,
    });
    const fields = fieldsOf(state, shown === 'difference' ? changes : [], origins?.fields ?? {});
    return { fields, unsearched: origins?.unsearched ?? version, isSame: !changes.length };
  }

  const folded = load(() => (isServed ? read(event.stream, event.version, side) : undefined));
</script>

<section class="stack">
  <div class="row wrap">
    <h3>{t('history.stateOf', { stream: event.stream })}</h3>
    {#if isServed}
      <div class="end">
        <Choice
          label={t('history.side')}
          options={SIDES.map((value) => ({ value, label: t(`history.${value}`) }))}
          value={side}
          onchange={(it) => (side = it)}
        />
      </div>
    {/if}
  </div>
  {#if isServed}
    <ol aria-label={t('history.versions')}>
      {#each neighbours.data ?? [event] as other (other.version)}
        {const isOwn = $derived(other.version === event.version)}
        <li class={{ own: isOwn, former: other.version === event.version - 1 }}>
          <a href={link(other)} aria-current={isOwn ? 'step' : undefined}>
            <i></i>
            <span>
              <b>{other.version}</b>
              <Text value={other.name.split('.').pop()} max={24} />
            </span>
          </a>
        </li>
      {/each}
    </ol>
    <Loaded of={folded}>
      {#snippet children({ fields, unsearched, isSame })}
        {#if fields.length}<Fields {fields} {unsearched} />{:else}<p class="well dim">
            {t('history.noFormerState')}
          </p>{/if}
        <p class="dim small">{t(isSame ? 'history.unchanged' : 'history.folded')}</p>
      {/snippet}
    </Loaded>
  {:else}
    <Loaded of={served}>
      <p class="dim"><T key="history.notServed" /></p>
      <div class="well row">
        <code>{registration}</code><span class="end"><Copy text={registration} /></span>
      </div>
    </Loaded>
  {/if}
</section>

<style>
  section {
    gap: 12px;
  }
  h3 {
    overflow-wrap: anywhere;
  }
  ol {
    display: flex;
    padding: 0;
    list-style: none;
  }
  li {
    position: relative;
    flex: 1;
    min-width: 0;
    color: var(--dim);
    font-size: 11.5px;
  }
  li + li::before {
    position: absolute;
    top: 6px;
    right: 50%;
    width: 100%;
    height: 2px;
    background: var(--line);
    content: '';
  }
  li.own::before {
    background: var(--accent);
  }
  a {
    display: grid;
    gap: 6px;
    justify-items: center;
  }
  a span {
    max-width: 100%;
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  i {
    z-index: 1;
    width: 14px;
    height: 14px;
    border: 2px solid var(--panel);
    border-radius: 50%;
    background: var(--wire);
  }
  :is(.own, .former) {
    color: var(--text);
  }
  :is(.own, .former) i {
    border: 4px solid var(--accent);
    background: var(--panel);
  }
</style>
