<!-- @component The first cells of a member's row: its name as a link, its role and its build. -->
<script lang="ts">
  import { cluster, href, t } from '../../lib';
  import { Badge, Dot, Text } from '../../ui';
  import { buildName, isGone, toneOf, type Member, type Nodes } from './nodes';

  let { nodes, member }: { nodes: Nodes; member: Member } = $props();
  const { name, report, hasVote } = $derived(member);
  // The page's node has gone, and nothing is known about the others.
  const isLost = $derived(name === nodes.askedNode && cluster.problem?.code === 'unreachable');
  const missing = $derived(isLost ? 'silent' : member.missing);
  const role = $derived(
    name === nodes.leader && !isGone(member)
      ? cluster.problem
        ? 'formerLeader'
        : 'leader'
      : nodes.log !== 'raft'
        ? 'follower'
        : hasVote
          ? 'voter'
          : 'learner',
  );
</script>

<th scope="row">
  <a class="row" href={href(['cluster'], { node: name })}>
    <Dot tone={isLost ? 'bad' : cluster.problem ? 'plain' : toneOf(member)} /><Text
      value={name}
      max={32}
    />
  </a>
</th>
<td>
  <Badge tone={role === 'leader' ? 'accent' : 'plain'}>{t(`overview.role.${role}`)}</Badge>
  {#if report && !report.isReady}<Badge tone="warn">{t('overview.notReady')}</Badge>{/if}
</td>
<td>
  {#if report && !isLost}
    <Text value={buildName(nodes, report.build)} max={32} />
  {:else if missing}
    <span class={isLost || isGone(member) ? 'bad' : 'dim'}>
      {t(`overview.missing.${missing}.short`)}
    </span>
  {/if}
</td>
