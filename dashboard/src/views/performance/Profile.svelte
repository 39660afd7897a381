<!-- @component The last profile: its flame graph, and the code with the longest polls. -->
<script lang="ts">
  import { clock, format, route, setQuery, t, tOr, type Resource, type Schemas } from '../../lib';
  import { Card, Choice, CommandLine, Empty, Loaded, Table, Text } from '../../ui';
  import { flameOf, merged } from './flame';
  import FlameGraph from './FlameGraph.svelte';

  const LISTED_MAX = 10;

  let { profile }: { profile: Resource<Schemas['CatgaLastProfile']> } = $props();
  const last = $derived(profile.data?.profile);
  const withWaiting = $derived(route.query.flame !== 'busy');
  const frames = $derived(
    merged(last?.frames ?? []).sort((one, other) => other.longestMs - one.longestMs),
  );
</script>

<Card title={t('performance.profile')}>
  {#snippet aside()}
    {#if last}
      {t('performance.profile.about', {
        length: format.duration(last.seconds * 1000),
        count: last.nodes.length,
        ago: format.ago(Math.min(clock.now, (profile.at ?? 0) - last.ageMs), clock.now),
      })}
      <Choice
        label={t('performance.profile.time')}
        options={[
          { value: true, label: t('performance.profile.both') },
          { value: false, label: t('performance.profile.busyOnly') },
        ]}
        value={withWaiting}
        onchange={(value) => setQuery({ flame: value ? undefined : 'busy' })}
      />
    {/if}
  {/snippet}
  <Loaded of={profile}>
    {#if !last}
      <Empty icon="play" title={t('performance.profile.none')}>
        <p class="hint">{t('performance.profile.hint')}</p>
        <CommandLine args={['performance', 'profile']} />
      </Empty>
    {:else if !frames.length}
      <Empty
        icon="clock"
        title={t(last.isRunning ? 'performance.profile.nothingYet' : 'performance.profile.nothing')}
      />
    {:else}
      <FlameGraph root={flameOf(frames, withWaiting)} />
      <Table label={t('performance.longestPolls')}>
        <thead>
          <tr>
            <th>{t('performance.longestPolls')}</th>
            <th>{t('performance.kind')}</th>
            {#each ['calls', 'busyPerCall', 'waitingPerCall', 'longPolls', 'longest'] as const as column (column)}
              <th class="num">{t(`performance.${column}`)}</th>
            {/each}
            <th>{t('performance.node')}</th>
          </tr>
        </thead>
        <tbody>
          {#each frames.slice(0, LISTED_MAX) as frame (`${frame.kind} ${frame.name}`)}
            <tr>
              <th scope="row"><Text value={frame.name} /></th>
              <td class="dim">{tOr(`catalog.kind.${frame.kind}`, {}, frame.kind)}</td>
              <td class="num">{format.compact(frame.calls)}</td>
              <td class="num">{format.duration(frame.busyMs / frame.calls)}</td>
              <td class="num">{format.duration(frame.waitingMs / frame.calls)}</td>
              <td class={['num', { warn: frame.longPolls }]}>{format.compact(frame.longPolls)}</td>
              <td class={['num', { warn: frame.longPolls }]}>{format.duration(frame.longestMs)}</td>
              <td class="dim"><Text value={frame.node} /></td>
            </tr>
          {/each}
        </tbody>
      </Table>
    {/if}
  </Loaded>
</Card>

<style>
  .hint {
    margin-bottom: 10px;
  }
</style>
