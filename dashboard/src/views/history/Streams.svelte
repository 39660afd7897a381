<!-- @component The streams that changed last, of one category or of all. -->
<script lang="ts">
  import { get, href, load, route, setQuery, t, visible, type Schemas } from '../../lib';
  import { Button, Card, CommandLine, Empty, Loaded, Page } from '../../ui';
  import Lookup from '../find/Lookup.svelte';
  import Heads from './Heads.svelte';

  const category = $derived(route.query.category);
  const streams = load(() =>
    get<Schemas['CatgaRecentStreams']>('/cluster/history/streams', { category }),
  );
  let categories = $state<string[]>([]);
  $effect(() => {
    if (streams.data) categories = streams.data.categories;
  });
</script>

<Page crumbs={[{ label: t('history.title') }]}>
  {#snippet actions()}
    <Button icon="pulse" href={href(['history', 'events'])}>{t('history.newEvents')}</Button>
  {/snippet}
  <div>
    <h1>{t('history.heading')}</h1>
    <p class="dim">{t('history.intro')}</p>
  </div>
  <Lookup />
  <Card title={t('history.recent')}>
    {#snippet aside()}
      {#if streams.data?.complete === false}{t('history.atLeast', {
          count: streams.data.items.length,
        })}{/if}
      <select
        aria-label={t('history.category')}
        value={category ?? ''}
        onchange={(it) => setQuery({ category: it.currentTarget.value || undefined })}
      >
        <option value="">{t('history.allCategories')}</option>
        {#each new Set([...categories, category ?? []].flat()) as name (name)}
          <option value={name} translate="no">{visible(name)}</option>
        {/each}
      </select>
      <Button icon="refresh" onclick={streams.refresh}>{t('history.refresh')}</Button>
    {/snippet}
    <Loaded of={streams}>
      {#snippet children({ items })}
        {#if items.length}<Heads heads={items} />
        {:else}<Empty icon="list" title={t('history.noStreams')}>
            {t('history.noStreamsHint')}
          </Empty>{/if}
      {/snippet}
    </Loaded>
  </Card>
  <CommandLine args={['history', 'list', ...(category ? [`--category=${category}`] : [])]} />
</Page>
