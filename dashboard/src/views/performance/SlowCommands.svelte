<!-- @component The last slow or the last failed commands of all nodes. -->
<script lang="ts">
  import {
    format,
    href,
    route,
    session,
    setQuery,
    t,
    type Resource,
    type Schemas,
  } from '../../lib';
  import {
    Badge,
    Button,
    Card,
    Choice,
    CommandLine,
    Empty,
    Loaded,
    T,
    Table,
    Text,
  } from '../../ui';
  import StageBar from './StageBar.svelte';

  const LISTED_MAX = 20;

  interface Props {
    slow: Resource<Schemas['CatgaSlowCommands']>;
    /** The kind of each message's handler. */
    kinds: Map<string, string>;
  }

  let { slow, kinds }: Props = $props();
  const message = $derived(route.query.handler);
  const list = $derived.by(() => {
    const { list } = route.query;
    if (list === 'slow' || list === 'failed') return list;
    return slow.data?.failed.length && !slow.data.slow.length ? 'failed' : 'slow';
  });
  const title = $derived(
    message === undefined ? t('performance.last') : t('performance.last.of', { name: message }),
  );
</script>

<Card {title}>
  {#snippet aside()}
    <Choice
      label={title}
      options={(['slow', 'failed'] as const).map((value) => ({
        value,
        label: t(`performance.list.${value}`),
      }))}
      value={list}
      onchange={(value) => setQuery({ list: value })}
    />
  {/snippet}
  <Loaded of={slow}>
    {#snippet children(data)}
      {#if data[list].length}
        <Table label={title}>
          <thead>
            <tr>
              <th>{t('performance.time')}</th>
              <th>{t('performance.command')}</th>
              <th>{t('performance.node')}</th>
              <th class="num">{t('performance.duration')}</th>
              <th class="wide">
                {t(
                  list === 'slow' && data.hasStages ? 'performance.stages' : 'performance.outcome',
                )}
              </th>
              <th><span class="sr-only">{t('performance.links')}</span></th>
            </tr>
          </thead>
          <tbody>
            {#each data[list].slice(0, LISTED_MAX) as command, index (index)}
              {const trace = $derived(
                command.traceId && session.who?.traceUrl?.replace('{trace}', command.traceId),
              )}
              {const stages = $derived(
                kinds.get(command.message) === 'import' ? [] : command.stages,
              )}
              <tr>
                <td class="dim">{format.time(command.atMs)}</td>
                <th scope="row">
                  {#if command.count}
                    <a class="link" href={href(['performance'], { route: command.message })}>
                      <Text value={command.message} />
                    </a>
                  {:else}<Text value={command.message} />{/if}
                </th>
                <td class="dim">
                  {#if command.forwardedTo}{t('performance.forwarded', {
                      node: command.node,
                      to: command.forwardedTo,
                    })}{:else}<Text value={command.node} />{/if}
                </td>
                <td class="num">{format.duration(command.durationMs)}</td>
                <td class="wrap wide">
                  {#if list === 'slow'}<StageBar {stages} />{/if}
                  {#if command.fault}
                    <Badge tone="bad"><Text value={command.fault} /></Badge>
                    {#if command.error}<span class="dim small">
                        <Text value={command.error} max={240} />
                      </span>{/if}
                  {:else if command.rejection}
                    <Badge><Text value={command.rejection} /></Badge>
                  {:else if !stages.length}
                    <Badge tone="good">{t('performance.done')}</Badge>
                  {/if}
                </td>
                <td class="num">
                  {#if trace}<a class="link small" href={trace} target="_blank" rel="noreferrer">
                      {t('performance.trace')}
                    </a>{/if}
                  {#if command.position}
                    <Button
                      quiet
                      icon="tree"
                      href={href(['debugger'], {
                        position: command.position,
                        command: command.message,
                      })}
                    >
                      {t('performance.causes')}
                    </Button>
                  {/if}
                </td>
              </tr>
            {/each}
          </tbody>
        </Table>
        <div class="foot row wrap dim small">
          <p>
            <T
              key={data.skipped ? 'performance.last.skipped' : 'performance.last.more'}
              params={{ count: data.skipped }}
            />
          </p>
          <div class="end">
            <CommandLine
              args={[
                'performance',
                'slow',
                '--limit=256',
                ...(message ? [`--message=${message}`] : []),
              ]}
            />
          </div>
        </div>
      {:else}
        <Empty
          icon="check"
          tone="good"
          title={t(`performance.none.${list}`, { time: format.duration(data.thresholdMs) })}
        />
      {/if}
    {/snippet}
  </Loaded>
</Card>

<style>
  tr .wide {
    width: 42%;
    padding-left: 28px;
  }
  .foot {
    padding: 8px 14px;
    border-top: 1px solid var(--soft);
  }
</style>
