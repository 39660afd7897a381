<!-- @component How far each reader of events is behind, on its worst node. -->
<script lang="ts">
  import { format, t, tOr } from '../../lib';
  import { Card, Empty, Sparkline, Table, Text } from '../../ui';
  import { isPaused, readers, type Nodes } from './nodes';
  import { levels, type Series } from './series';

  let { nodes, trends }: { nodes: Nodes; trends?: Series } = $props();
  const all = $derived(readers(nodes));
  // A subscriber is reported only by the node that runs it, and without a leader none may.
  const isComplete = $derived(
    nodes.state === 'serving' && !nodes.unasked && nodes.nodes.every((it) => it.report),
  );
</script>

<Card title={t('overview.readers')}>
  {#snippet aside()}{nodes.nodes.length > 1 && all.length
      ? t('overview.readers.worst')
      : ''}{/snippet}
  {#if all.length}
    <Table label={t('overview.readers')}>
      <thead>
        <tr>
          <th>{t('overview.column.name')}</th>
          <th>{t('overview.column.kind')}</th>
          <th>{t('overview.column.trend')}</th>
          <th class="num">{t('overview.column.behind')}</th>
        </tr>
      </thead>
      <tbody>
        {#each all as reader (`${reader.kind} ${reader.name}`)}
          {const { name, kind, behind, deadLetters, isStopped } = $derived(reader)}
          {const paused = $derived(isPaused(nodes, reader))}
          {const tone = $derived(isStopped ? 'bad' : deadLetters ? 'warn' : undefined)}
          <tr>
            <th scope="row"><Text value={name} max={24} /></th>
            <td class={isStopped ? 'bad' : 'dim'}>
              {isStopped
                ? t('overview.stopped')
                : paused
                  ? t('deliveries.state.paused-by-operator')
                  : tOr(`overview.kind.${kind}`, {}, kind)}
            </td>
            <td>
              <Sparkline
                values={trends ? levels(trends, 'lag', name) : []}
                {tone}
                width={64}
                label={t('overview.trend', { name })}
              />
            </td>
            <td class={['num', behind > 0 && tone]}>
              <!-- A paused inbox does not ask its broker, and so counts no messages. -->
              {format.compact(paused && !behind ? undefined : behind)}
            </td>
          </tr>
        {/each}
      </tbody>
    </Table>
    {#if !isComplete}<p class="dim small">{t('overview.readers.partial')}</p>{/if}
  {:else if !isComplete}
    <Empty icon="event" title={t('overview.readers.unknown')}>
      {t('overview.readers.partial')}
    </Empty>
  {:else}
    <Empty icon="event" title={t('overview.readers.none')}>{t('overview.readers.hint')}</Empty>
  {/if}
</Card>

<style>
  p {
    padding: 8px 14px;
  }
</style>
