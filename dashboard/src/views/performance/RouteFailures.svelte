<!-- @component The server errors of one route, by their cause. -->
<script lang="ts">
  import { format, get, href, poll, session, t, type Schemas } from '../../lib';
  import { Badge, Card, Empty, Loaded, Notice, Page, Table, Text } from '../../ui';
  import { causesOf } from './causes';

  /** `name` is a method and a path, such as `GET /orders/{id}`. */
  let { name }: { name: string } = $props();
  const lists = poll(() => get<Schemas['CatgaSlowCommands']>('/cluster/slow', { message: name }));
  const causes = $derived(causesOf(lists.data?.failed ?? []));
  const total = $derived(causes.reduce((sum, cause) => sum + cause.count, 0));
  const missing = $derived(lists.data?.missing.map((member) => member.node) ?? []);
  const title = $derived(t(session.may('reader') ? 'performance.byCause' : 'performance.byCode'));
</script>

<Page crumbs={[{ label: t('performance.title'), href: href(['performance']) }, { label: name }]}>
  <div>
    <h1>
      {total
        ? t('performance.route.failed', { count: total, route: name })
        : t('performance.route.title', { route: name })}
    </h1>
    <p class="dim">{t('performance.route.about')}</p>
  </div>
  {#if missing.length}
    <Notice tone="warn">
      {t('performance.missing', { count: missing.length, nodes: format.list(missing) })}
    </Notice>
  {/if}
  <Card {title}>
    <Loaded of={lists}>
      {#if causes.length}
        <Table label={title}>
          <thead>
            <tr>
              <th>{t('performance.route.cause')}</th>
              <th class="num">{t('performance.route.requests')}</th>
              <th>{t('performance.route.nodes')}</th>
              <th>{t('performance.route.last')}</th>
              <th><span class="sr-only">{t('performance.links')}</span></th>
            </tr>
          </thead>
          <tbody>
            {#each causes as { key, count, nodes, last } (key)}
              {const trace = $derived(
                last.traceId && session.who?.traceUrl?.replace('{trace}', last.traceId),
              )}
              <tr>
                <td class="wrap">
                  <Badge tone="bad"><Text value={last.fault} /></Badge>
                  {#if last.error}<Text mono value={last.error} max={300} />{/if}
                </td>
                <td class="num">{format.number(count)}</td>
                <td class="dim"><Text value={format.list(nodes)} /></td>
                <td class="dim">{format.time(last.atMs)}</td>
                <td class="num">
                  {#if trace}<a class="link small" href={trace} target="_blank" rel="noreferrer">
                      {t('performance.trace')}
                    </a>{/if}
                </td>
              </tr>
            {/each}
          </tbody>
        </Table>
      {:else}
        <Empty icon="check" tone="good" title={t('performance.route.none')} />
      {/if}
    </Loaded>
  </Card>
</Page>

<style>
  h1 + p {
    margin-top: 4px;
  }
</style>
