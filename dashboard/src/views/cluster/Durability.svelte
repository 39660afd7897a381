<!-- @component What an acknowledged command survives, and the backups for everything else. -->
<script lang="ts">
  import { format, t, tOr } from '../../lib';
  import { Card, CommandLine, T, Text } from '../../ui';
  import { lastBackup, type Nodes } from '../overview/nodes';
  import { at } from './at';

  let { nodes }: { nodes: Nodes } = $props();
  const backup = $derived(lastBackup(nodes));
  const makers = $derived(nodes.nodes.filter(({ report }) => report?.hasBackupDirectory));
  const maker = $derived(makers.find(({ name }) => name === backup?.node) ?? makers[0]);
  const voters = $derived(nodes.nodes.filter((member) => member.hasVote).length);
</script>

<div class="stack">
  <Card title={t('cluster.durability')} padded>
    <p>{tOr(`overview.survives.${nodes.survives}`, {}, nodes.survives)}</p>
    <dl>
      <dt>{t('cluster.log')}</dt>
      <dd><Text value={nodes.log} mono /></dd>
      {#if nodes.log === 'raft' && voters > 1}
        <dt>{t('cluster.quorum')}</dt>
        <dd>{t('cluster.quorum.of', { quorum: Math.floor(voters / 2) + 1, voters })}</dd>
      {/if}
    </dl>
  </Card>
  <Card title={t('cluster.backups')} padded>
    <p>
      {backup
        ? t(backup.isScheduled ? 'cluster.backup.scheduled' : 'cluster.backup.last', {
            node: backup.node,
            time: format.time(backup.atMs, false),
            ago: format.ago(backup.atMs, nodes.nowMs),
          })
        : t('cluster.backup.none')}
    </p>
    {#if maker}
      <p class="dim small">{t('cluster.command.backup', { node: maker.name })}</p>
      <CommandLine args={['backup', ...at(maker)]} />
      <p class="dim small">{t('cluster.command.backups')}</p>
      <CommandLine args={['backups']} />
    {:else}
      <p class="dim small"><T key="cluster.backup.noDirectory" /></p>
      <CommandLine
        args={['backup', ...at(nodes.nodes.find(({ name }) => name === nodes.askedNode))]}
      />
    {/if}
  </Card>
</div>
