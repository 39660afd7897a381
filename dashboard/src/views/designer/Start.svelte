<!-- @component Begins a new saga, and lists the drafts and the sagas of the node. -->
<script lang="ts">
  import { clock, format, go, href, t, type Resource, type Schemas } from '../../lib';
  import { Badge, Button, Card, Dialog, Empty, Loaded, Page, Table, Text, Tile } from '../../ui';
  import { drafts, saveDraft, type Draft } from './drafts';
  import { isStep, partsOf, type Drawing } from './drawing';

  let { outlines }: { outlines: Resource<Schemas['CatgaOutlines']> } = $props();
  let name = $state('');
  let saved = $state.raw(drafts());
  let doomed = $state.raw<Draft>();

  const steps = (drawing: Drawing) => partsOf(drawing.body).filter(isStep).length;
  const linkOf = ({ id, drawing }: Draft) =>
    href(['designer'], drawing.existing ? { saga: drawing.name } : { draft: id });

  function begin(event: SubmitEvent) {
    event.preventDefault();
    const drawing = { name: name.trim().replace(/\s+/g, '-'), body: { parts: [] } };
    const id = Date.now().toString(36);
    saveDraft(id, drawing);
    go(linkOf({ id, drawing, at: 0 }));
  }

  function discard() {
    if (doomed) saveDraft(doomed.id, undefined);
    [saved, doomed] = [drafts(), undefined];
  }
</script>

<svelte:window onstorage={() => (saved = drafts())} />

<Page crumbs={[{ label: t('designer.title') }]}>
  <div>
    <h1>{t('designer.heading')}</h1>
    <p class="dim">{t('designer.intro')}</p>
  </div>
  <Card padded>
    <form class="row wrap" onsubmit={begin}>
      <Tile tone="accent" icon="pen" size={34} />
      <div class="what">
        <h2>{t('designer.new')}</h2>
        <p class="dim small">{t('designer.newHint')}</p>
      </div>
      <input
        class="mono"
        required
        pattern=".*\S.*"
        maxlength="100"
        aria-label={t('designer.field.saga')}
        placeholder={t('designer.example')}
        bind:value={name}
      />
      <Button primary icon="plus" type="submit">{t('designer.begin')}</Button>
    </form>
  </Card>
  <div class="columns">
    <Card title={t('designer.sagas')}>
      <Loaded of={outlines}>
        {#snippet children({ sagas })}
          {#if sagas.length === 0}
            <Empty icon="saga" title={t('designer.noSagas')}>{t('designer.noSagaHint')}</Empty>
          {:else}
            <Table label={t('designer.sagas')}>
              <thead>
                <tr>
                  <th>{t('designer.column.saga')}</th>
                  <th>{t('designer.column.input')}</th>
                  <th>{t('designer.column.service')}</th>
                </tr>
              </thead>
              <tbody>
                {#each sagas as saga (saga.command)}
                  <tr>
                    <td>
                      <a class="link" href={href(['designer'], { saga: saga.command })}>
                        <Text value={saga.command} />
                      </a>
                      {#if !saga.outline}<Badge>{t('designer.releaseBuild')}</Badge>{/if}
                    </td>
                    <td><Text mono value={saga.outline?.input} /></td>
                    <td><Text value={saga.service} /></td>
                  </tr>
                {/each}
              </tbody>
            </Table>
          {/if}
        {/snippet}
      </Loaded>
    </Card>
    <Card title={t('designer.drafts')}>
      {#if saved.length === 0}
        <Empty icon="pen" title={t('designer.noDrafts')}>{t('designer.noDraftHint')}</Empty>
      {:else}
        <Table label={t('designer.drafts')}>
          <thead>
            <tr>
              <th>{t('designer.column.saga')}</th>
              <th>{t('designer.column.changed')}</th>
              <th class="num">{t('designer.steps')}</th>
              <th><span class="sr-only">{t('designer.discard')}</span></th>
            </tr>
          </thead>
          <tbody>
            {#each saved as draft (draft.id)}
              <tr>
                <td>
                  <a class="link" href={linkOf(draft)}><Text value={draft.drawing.name} /></a>
                </td>
                <td>{format.ago(Math.min(draft.at, clock.local), clock.local)}</td>
                <td class="num">{format.number(steps(draft.drawing))}</td>
                <td class="num">
                  <Button
                    quiet
                    icon="trash"
                    label={t('designer.discard')}
                    onclick={() => (doomed = draft)}
                  />
                </td>
              </tr>
            {/each}
          </tbody>
        </Table>
      {/if}
    </Card>
  </div>
</Page>

<Dialog
  title={t('designer.discard')}
  bind:open={() => doomed !== undefined, () => (doomed = undefined)}
>
  <p>{t('designer.discardHint', { name: doomed?.drawing.name })}</p>
  {#snippet actions()}
    <Button primary danger onclick={discard}>{t('designer.discard')}</Button>
  {/snippet}
</Dialog>

<style>
  .what {
    flex: 1 1 260px;
    margin-left: 4px;
  }
  input {
    width: 220px;
  }
</style>
