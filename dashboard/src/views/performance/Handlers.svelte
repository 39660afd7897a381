<!-- @component The handlers by their total time, each beside the period before. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { format, get, href, poll, route, t, type Schemas } from '../../lib';
  import { Badge, Card, Empty, Loaded, T, Table, Text } from '../../ui';
  import Handler from './Handler.svelte';
  import { handlersOf, SELECT, sum } from './handlers';
  import StageBar from './StageBar.svelte';

  interface Props {
    seconds: number;
    /** The kind of each message's handler. */
    kinds: Map<string, string>;
    hasStages: boolean | undefined;
    /** The choice of the period. */
    children: Snippet;
  }

  /** A smaller change is noise. */
  const NOTABLE = 1.25;

  let { seconds, kinds, hasStages, children }: Props = $props();
  const series = poll(
    () =>
      get<Schemas['CatgaSeries']>('/cluster/series', {
        seconds: 2 * seconds,
        points: 2,
        select: SELECT,
      }),
    5000,
  );
  const handlers = $derived(series.data ? handlersOf(series.data) : []);
  const totalMs = $derived(sum(handlers.map((it) => it.now.totalMs)));
  const hasBefore = $derived(handlers.some((it) => it.before));
  const chosen = $derived(handlers.find((it) => it.name === route.query.handler));
</script>

{#snippet beside(
  now: number | undefined,
  before: number | undefined,
  write: (value?: number) => string,
  isCost = true,
)}
  {const factor = $derived(now !== undefined && before !== undefined ? now / before : 1)}
  <td class="num">
    <span class={{ bad: isCost && factor > NOTABLE, good: isCost && factor < 1 / NOTABLE }}>
      {write(now)}
    </span>
    {#if hasBefore}<div class="dim before">{write(before)}</div>{/if}
  </td>
{/snippet}

<Card title={t('performance.handlers')}>
  {#snippet aside()}{#if hasBefore}{t(
        'performance.handlers.beside',
      )}{/if}{@render children()}{/snippet}
  <Loaded of={series}>
    {#if handlers.length}
      <Table label={t('performance.handlers')}>
        <thead>
          <tr>
            <th>{t('performance.handlers.message')}</th>
            <th>{t('performance.totalTime')}</th>
            {#each ['rate', 'mean', 'p99', 'reruns', 'faults'] as const as column (column)}
              <th class="num">{t(`performance.${column}`)}</th>
            {/each}
            {#if hasStages !== false}<th class="stages">{t('performance.stages')}</th>{/if}
          </tr>
        </thead>
        <tbody>
          {#each handlers as { name, now, before } (name)}
            {const isChosen = $derived(name === chosen?.name)}
            {const kind = $derived(kinds.get(name))}
            <tr class={{ chosen: isChosen }}>
              <th scope="row">
                <a
                  href={href(['performance'], {
                    ...route.query,
                    handler: isChosen ? undefined : name,
                  })}
                  aria-expanded={isChosen}
                >
                  <Text value={name} />
                </a>
                {#if kind === 'saga' || kind === 'import' || kind === 'plain'}<Badge>
                    {t(`catalog.handler.${kind}`)}
                  </Badge>{/if}
              </th>
              <td>
                <div class="row">
                  <div class="share">
                    <i style:width="{(100 * now.totalMs) / (totalMs || 1)}%"></i>
                  </div>
                  {format.duration(now.totalMs)}
                </div>
              </td>
              {@render beside(now.rate, before?.rate, format.number, false)}
              {@render beside(now.meanMs, before?.meanMs, format.duration)}
              {@render beside(now.p99Ms, before?.p99Ms, format.duration, false)}
              {@render beside(now.reruns, before?.reruns, format.compact, false)}
              {@render beside(now.faults, before?.faults, format.compact, false)}
              {#if hasStages !== false}<td class="stages">
                  <StageBar stages={kind === 'import' ? [] : now.stages} />
                </td>{/if}
            </tr>
          {/each}
        </tbody>
      </Table>
    {:else}
      <Empty icon="gauge" title={t('performance.handlers.none')}>
        {t('performance.handlers.hint')}
      </Empty>
    {/if}
  </Loaded>
  {#if hasStages === false}<p class="foot dim small"><T key="performance.noStages" /></p>{/if}
  {#if series.data?.truncated}<p class="foot warn small">{t('performance.truncated')}</p>{/if}
</Card>
{#if chosen}<Handler
    handler={chosen}
    {seconds}
    isImported={kinds.get(chosen.name) === 'import'}
  />{/if}

<style>
  .before {
    font-size: 11px;
    line-height: 1.2;
  }
  .share {
    width: 64px;
    height: 6px;
    border-radius: 3px;
    background: var(--soft);
    overflow: hidden;
  }
  .share i {
    display: block;
    height: 100%;
    background: var(--accent-bar);
  }
  tr .stages {
    width: 30%;
    padding-left: 28px;
  }
  .foot {
    padding: 9px 14px;
    border-top: 1px solid var(--soft);
  }

  @media (width < 1000px) {
    .share {
      display: none;
    }
    tr .stages {
      padding-left: 14px;
    }
  }
</style>
