<!-- @component How many members have answered, and when. -->
<script lang="ts">
  import { clock, cluster, format, t } from '../../lib';
  import { Dot } from '../../ui';
  import { reports } from './nodes';

  /** Younger answers count as current. */
  const FRESH_MS = 6000;

  const nodes = $derived(cluster.data);
  const age = $derived(clock.now - (cluster.at ?? 0));
</script>

{#if nodes}
  {const answered = $derived(reports(nodes).length)}
  {const count = $derived(nodes.nodes.length + nodes.unasked)}
  <span class="row dim small">
    <Dot tone={cluster.problem ? 'bad' : answered < count ? 'warn' : 'good'} />
    {cluster.problem
      ? t('overview.answered.unknown')
      : age < FRESH_MS
        ? t('overview.answered', { answered, count })
        : t('overview.answered.old', { answered, count, age: format.duration(age) })}
  </span>
{/if}
