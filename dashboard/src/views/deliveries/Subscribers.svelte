<script lang="ts">
  import { format, t, tOr, type Resource, type Schemas, type Tone } from '../../lib';
  import { Badge, Card, Empty, Problem, T, Table, Text } from '../../ui';
  import Sentence from '../overview/Sentence.svelte';
  import { isPaused, type Pauses } from './pauses';
  import type { Failure, Reader } from './reports';
  import SubscriberActions from './SubscriberActions.svelte';
  import WorkAction from './WorkAction.svelte';

  interface Props {
    subscribers: Resource<Schemas['CatgaSubscribers']>;
    readers: Reader[];
    failures: Failure[];
    pauses: Pauses;
  }

  let { subscribers, readers, failures, pauses }: Props = $props();

  const TONES: Record<string, Tone> = {
    running: 'good',
    retrying: 'warn',
    failing: 'warn',
    stalled: 'warn',
    paused: 'bad',
    ownerless: 'warn',
    'paused-by-operator': 'warn',
  };

  // The reports need no leader, so the table stays when the node's own list fails.
  const rows = $derived.by(() => {
    const own = subscribers.data?.items ?? [];
    const names = new Set(
      [...own, ...readers.filter((it) => it.kind !== 'table')].map((it) => it.name),
    );
    const all = Array.from(names, (name) =>
      row(
        name,
        own.find((it) => it.name === name),
        readers.find((it) => it.name === name),
      ),
    );
    return all.sort(
      (a, b) =>
        Number(b.state === 'paused') - Number(a.state === 'paused') || a.name.localeCompare(b.name),
    );
  });

  function row(
    name: string,
    here: Schemas['CatgaSubscriber'] | undefined,
    reader: Reader | undefined,
  ) {
    const isIdleHere = !here || here.state === 'idle';
    const found = failures.filter((it) => it.name === name);
    const failingOn = [...new Set(found.map((it) => it.node))];
    // The node's own list already has its error.
    const messages = found.flatMap(({ node, message }) =>
      message && !(here?.error && node === subscribers.data?.node) ? message : [],
    );
    let state = isIdleHere ? (reader ? 'running' : 'unknown') : here.state;
    if (reader?.pausedOn.length) state = 'paused';
    else if (state !== 'ownerless' && isPaused(pauses, 'subscriber', name))
      state = 'paused-by-operator';
    else if (found.length && state !== 'paused')
      state = found.every((it) => it.code === 'work-stalled') ? 'stalled' : 'failing';
    const nodes = state === 'paused' ? (reader?.pausedOn ?? []) : failingOn;
    return { name, here, reader, state, nodes, messages: [...new Set(messages)] };
  }
</script>

<Card title={t('deliveries.subscribers')}>
  {#if subscribers.problem && subscribers.problem.code !== 'unreachable'}
    <div class="problem"><Problem problem={subscribers.problem} /></div>
  {/if}
  {#if rows.length}
    <Table label={t('deliveries.subscribers')}>
      <thead>
        <tr>
          <th>{t('deliveries.name')}</th>
          <th>{t('deliveries.state')}</th>
          <th>{t('deliveries.runsOn')}</th>
          <th class="num">{t('deliveries.behind')}</th>
          <th class="num">{t('deliveries.backlogAge')}</th>
          <th class="num">{t('deliveries.letters')}</th>
          <th class="num">{t('deliveries.parked')}</th>
          <td></td>
        </tr>
      </thead>
      <tbody>
        {#each rows as { name, here, reader, state, nodes, messages } (name)}
          {const letters = $derived(reader?.deadLetters ?? here?.deadLetters)}
          {const behind = $derived(reader?.behind ?? here?.behind)}
          <tr>
            <th>
              <Text value={name} />
              {#if reader && reader.kind !== 'subscriber'}<Badge>
                  {tOr(`deliveries.kind.${reader.kind}`, {}, reader.kind)}
                </Badge>{/if}
            </th>
            <td class="wrap">
              <Badge tone={TONES[state]}>
                {tOr(`deliveries.state.${state}`, { nodes: format.list(nodes) }, state)}
              </Badge>
              {#if here?.deferred}<Badge tone="warn">
                  {t('deliveries.deferred', { count: here.deferred })}
                </Badge>{/if}
              {#if here?.error}<div class="dim">
                  <Text mono value={here.error} max={300} />
                </div>{/if}
              {#each messages as text (text)}
                <div class="dim"><Sentence {text} max={400} /></div>
              {/each}
            </td>
            <td>
              {#if reader && reader.nodes.length > 1}{t('deliveries.nodes', {
                  count: reader.nodes.length,
                })}{:else}<Text value={reader?.nodes[0]} />{/if}
            </td>
            <td class="num">
              <!-- A paused inbox does not ask its broker, and so counts no messages. -->
              {format.number(state === 'paused-by-operator' && !behind ? undefined : behind)}
            </td>
            <td class="num">{format.duration(reader?.backlogAgeMs)}</td>
            <td class={['num', { warn: letters }]}>{format.number(letters)}</td>
            <td class="num">{format.number(reader?.parked ?? here?.waiting)}</td>
            <td class="num buttons">
              {#if isPaused(pauses, 'subscriber', name)}
                {#if state !== 'paused'}<WorkAction
                    verb="resume"
                    kind="subscriber"
                    {name}
                    ondone={pauses.refresh}
                  />{/if}
              {:else if !/^(paused|ownerless)/.test(state)}
                {#if /^(retrying|failing)$/.test(state)}<WorkAction
                    verb="run"
                    kind="subscriber"
                    {name}
                    ondone={subscribers.refresh}
                  />{/if}
                <WorkAction verb="pause" kind="subscriber" {name} ondone={pauses.refresh} />
              {/if}
              <SubscriberActions
                {name}
                {state}
                pause={subscribers.data && here?.state === 'paused'
                  ? { node: subscribers.data.node, event: here.pausedAt }
                  : undefined}
                {nodes}
                ondone={subscribers.refresh}
              />
            </td>
          </tr>
        {/each}
      </tbody>
    </Table>
  {:else if subscribers.data}
    <Empty title={t('deliveries.noSubscribers')}><T key="deliveries.noSubscribers.hint" /></Empty>
  {/if}
</Card>

<style>
  .problem {
    padding: 12px;
  }
</style>
