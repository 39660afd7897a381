<!-- @component Says in one sentence whether the cluster serves, and below it what a command survives. -->
<script lang="ts">
  import { cluster, format, t, tOr } from '../../lib';
  import { isGone, lastBackup, type Nodes } from './nodes';

  /** `count` is the number of things that need an operator, if the view lists them. */
  let { nodes, count }: { nodes: Nodes; count?: number } = $props();

  const voters = $derived(nodes.nodes.filter((member) => member.hasVote));
  const running = $derived(voters.filter((member) => !isGone(member)).length);
  const params = $derived({
    asked: nodes.askedNode,
    leader: nodes.leader,
    running,
    voters: voters.length,
  });
  const title = $derived.by(() => {
    if (cluster.problem) return t('overview.state.unknown', params);
    if (nodes.state !== 'serving' || count === undefined) return t(`overview.state.${nodes.state}`);
    if (count) return t('overview.state.troubled', { count });
    // A member without a report may have findings.
    const isKnown = !nodes.unasked && nodes.nodes.every((member) => member.report);
    return t(isKnown ? 'overview.state.healthy' : 'overview.state.serving');
  });
  const sentences = $derived.by(() => {
    if (cluster.problem)
      return [t('overview.state.unknown.detail', { time: format.time(nodes.nowMs) })];
    if (nodes.state !== 'serving') return [t(`overview.state.${nodes.state}.detail`, params)];
    const isReplicated = nodes.log === 'raft' && voters.length > 2;
    const spare = running - Math.floor(voters.length / 2) - 1;
    const backup = lastBackup(nodes);
    return [
      nodes.nodes.length > 1 ? t('overview.leads', params) : t('overview.alone', params),
      isReplicated
        ? t(spare ? 'overview.spare' : 'overview.noSpare', { count: spare })
        : tOr(`overview.survives.${nodes.survives}`, {}, ''),
      backup ? t('overview.backup', { age: format.duration(nodes.nowMs - backup.atMs) }) : '',
      backup?.unchangedMs
        ? t('overview.backupCurrent', { ago: format.ago(backup.unchangedMs, nodes.nowMs) })
        : '',
    ];
  });
</script>

<header>
  <h1 class={{ bad: nodes.state !== 'serving' && !cluster.problem }} aria-live="polite">{title}</h1>
  <p class="dim">{sentences.join(' ')}</p>
</header>

<style>
  p {
    margin-top: 3px;
  }
</style>
