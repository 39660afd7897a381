<!-- @component The tree of causes to which the effect at a position belongs. -->
<script lang="ts">
  import {
    copy,
    format,
    get,
    href,
    load,
    path,
    route,
    session,
    setQuery,
    t,
    type Schemas,
  } from '../../lib';
  import { Button, Choice, CommandLine, Empty, Loaded, Notice, Page } from '../../ui';
  import Split from '../history/Split.svelte';
  import ExportDialog from '../incident/ExportDialog.svelte';
  import CausePanel from './CausePanel.svelte';
  import Rows from './Rows.svelte';
  import { Tree, type Filter } from './tree';
  import { headingOf, linkAt, reasonOf } from './wording';

  /** The parent makes a new component when it changes. */
  let { position }: { position: string } = $props();
  const FILTERS: Filter[] = ['whole', 'path', 'failures'];
  /** A tree has at most so many full pages. */
  const PAGES = 20;
  /** The list of slow commands knows the name, and passes it in its link. */
  const { command } = route.query;
  let former: Tree | undefined;

  /** Reads the next page, and further ones until the effect that was asked for is there. */
  async function read(): Promise<Tree> {
    let tree = former?.page.next ? former : undefined;
    for (let pages = 1; ; pages++) {
      const after = tree?.page.next;
      tree = new Tree(
        await get<Schemas['CatgaCauseTree']>(path`/cluster/history/causes/${position}`, { after }),
        tree,
      );
      tree.nameAsked(command);
      if (!tree.page.next || tree.asked() || pages === PAGES) return (former = tree);
    }
  }

  const causes = load(read);
  const tree = $derived(causes.data);
  const asked = $derived(tree?.asked(Number(position.split('.')[1])));
  const chosen = $derived(tree?.causes.get(route.query.cause ?? '') ?? asked);
  const filter = $derived(FILTERS.find((it) => it === route.query.show) ?? 'whole');
  const rows = $derived(tree?.rows(filter, chosen) ?? []);
  const effects = $derived([...(tree?.effects.values() ?? [])]);
  const streams = $derived(
    [chosen, ...(tree?.causes.values() ?? [])].flatMap((it) => it?.event?.stream ?? []),
  );
  const isElsewhere = $derived(
    ['position-unknown', 'position-other-partition'].includes(causes.problem?.code ?? ''),
  );
  let isCopied = $state(false);

  async function copyLink() {
    isCopied = await copy(location.href);
    setTimeout(() => (isCopied = false), 1500);
  }
</script>

<Page
  fill={tree !== undefined}
  crumbs={[{ label: t('debugger.title'), href: href(['debugger']) }, { label: position }]}
>
  {#snippet actions()}
    {#if tree}
      <Button icon={isCopied ? 'check' : 'copy'} onclick={copyLink}>
        {t('debugger.copyLink')}
      </Button>
      {#if chosen?.saga}<ExportDialog saga={chosen.saga} />
      {:else if streams.length}<ExportDialog
          streams={streams.slice(0, 50)}
          position={chosen?.position ?? tree.page.position}
        />{/if}
    {/if}
  {/snippet}
  {#if !tree}<h1>{t('debugger.heading')}</h1>{/if}
  <Loaded of={causes}>
    {#snippet children(tree)}
      <Split>
        {#snippet head()}
          <div>
            <h1>
              {chosen ? headingOf(chosen, tree) : t('debugger.heading')}
            </h1>
            {#if chosen}<p class="dim">{reasonOf(chosen, tree).join(' ')}</p>{/if}
          </div>
          {#each tree.page.gaps as gap (gap)}
            <Notice tone="warn">
              {t(`debugger.gap.${gap}`)}
              {#if gap === 'earlier-causes'}
                <a class="link" href={href(['debugger'], { position: effects[0]?.position })}>
                  {t('debugger.goBack')}
                </a>
              {/if}
            </Notice>
          {/each}
          <div class="row wrap">
            <Choice
              label={t('debugger.filter')}
              options={FILTERS.map((value) => ({ value, label: t(`debugger.filter.${value}`) }))}
              value={filter}
              onchange={(show) => setQuery({ show })}
            />
            <span class="end dim small">
              {t(tree.page.next ? 'debugger.spanAtLeast' : 'debugger.span', {
                count: effects.length,
                from: format.time(effects[0]?.at),
                time: format.duration(
                  Date.parse(effects.at(-1)?.at ?? '') - Date.parse(effects[0]?.at ?? ''),
                ),
              })}
            </span>
            <Button
              icon={tree.page.next ? 'down' : 'refresh'}
              disabled={causes.loading}
              onclick={causes.refresh}
            >
              {t(tree.page.next ? 'debugger.goOn' : 'history.refresh')}
            </Button>
          </div>
        {/snippet}
        {#if rows.length}<Rows {tree} {rows} {chosen} />{:else}<Empty
            icon="check"
            tone="good"
            title={t('debugger.noFailures')}
          />{/if}
        <div class="foot">
          <CommandLine args={['history', 'causes']} operands={[tree.page.position]} />
        </div>
        {#snippet details()}
          {#if chosen}<CausePanel {tree} cause={chosen} />{/if}
        {/snippet}
      </Split>
    {/snippet}
  </Loaded>
  {#if isElsewhere}
    <div class="row wrap">
      {#each Object.keys(session.who?.links ?? {}) as application (application)}
        <Button icon="link" href={linkAt(application, 'debugger', { position })}>
          {t('debugger.openRemote', { application })}
        </Button>
      {/each}
    </div>
  {/if}
</Page>

<style>
  p {
    margin-top: 2px;
    overflow-wrap: anywhere;
  }
  .foot {
    padding: 16px 20px;
  }
</style>
