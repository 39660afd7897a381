<!-- @component The debugger before an event is chosen. -->
<script lang="ts">
  import { get, load, t, type Schemas } from '../../lib';
  import { Card, Empty, Loaded, Page } from '../../ui';
  import Lookup from '../find/Lookup.svelte';
  import Heads from '../history/Heads.svelte';

  const streams = load(() => get<Schemas['CatgaRecentStreams']>('/cluster/history/streams'));
</script>

<Page crumbs={[{ label: t('debugger.title') }]}>
  <div>
    <h1>{t('debugger.heading')}</h1>
    <p class="dim">{t('debugger.intro')}</p>
  </div>
  <Lookup />
  <Card title={t('debugger.recent')}>
    <Loaded of={streams}>
      {#snippet children({ items })}
        {#if items.length}<Heads heads={items.slice(0, 12)} />
        {:else}<Empty icon="tree" title={t('history.noEvents')}>
            {t('history.noStreamsHint')}
          </Empty>{/if}
      {/snippet}
    </Loaded>
  </Card>
</Page>
