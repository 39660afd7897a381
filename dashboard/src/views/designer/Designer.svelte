<!-- @component The designer: its list of sagas and drafts, or one open drawing. -->
<script lang="ts">
  import { get, href, load, route, t, type Schemas } from '../../lib';
  import { Button, Empty, Loaded, Page } from '../../ui';
  import { draftOf, draftOfSaga } from './drafts';
  import { fromOutline } from './existing';
  import Start from './Start.svelte';
  import Workbench from './Workbench.svelte';

  const outlines = load(() => get<Schemas['CatgaOutlines']>('/cluster/designer/outlines'));
  const sagas = $derived(outlines.data?.sagas ?? []);
  const command = $derived(route.query.saga);
  const id = $derived(command === undefined ? route.query.draft : draftOfSaga(command));
  const original = $derived.by(() => {
    const saga = sagas.find((saga) => saga.command === command);
    return saga && fromOutline(saga, sagas);
  });
  const drawing = $derived(draftOf(id ?? '') ?? original);
  const crumbs = $derived([{ label: t('designer.title'), href: href(['designer']) }]);
</script>

{#snippet missing(title: string, hint: string)}
  <h1 class="sr-only">{t('designer.title')}</h1>
  <Empty icon="pen" {title}>
    <p>{hint}</p>
    <br />
    <Button href={href(['designer'])}>{t('designer.back')}</Button>
  </Empty>
{/snippet}

{#if id === undefined}
  <Start {outlines} />
{:else if drawing}
  {#key id}<Workbench {id} {drawing} {original} />{/key}
{:else if command === undefined}
  <Page {crumbs}>{@render missing(t('designer.noDraft'), t('designer.noDraftHint'))}</Page>
{:else}
  <Page crumbs={[...crumbs, { label: command }]}>
    <Loaded of={outlines}>
      {#if sagas.some((saga) => saga.command === command)}
        {@render missing(t('designer.noOutline'), t('designer.noOutlineHint'))}
      {:else}
        {@render missing(t('designer.noSaga', { command }), t('designer.noSagaHint'))}
      {/if}
    </Loaded>
  </Page>
{/if}
