<!-- @component One handler over time, and what each of its stages waits for. -->
<script lang="ts">
  import { format, get, href, poll, route, t, tOr, visible, type Schemas } from '../../lib';
  import { Button, Card, Chart, Loaded, Table } from '../../ui';
  import { figuresOf, STAGES, type Figures, type Handler } from './handlers';
  import { colorOf } from './StageBar.svelte';

  interface Props {
    handler: Handler;
    seconds: number;
    /** The stages of such a command are in the other application. */
    isImported: boolean;
  }

  let { handler, seconds, isImported }: Props = $props();
  const subject = $derived(handler.name);
  const select = ['commands', 'time', 'plain-calls', 'plain-time'].map(
    (metric) => `${metric}:subject`,
  );
  const series = poll(
    () =>
      get<Schemas['CatgaSeries']>('/cluster/series', {
        seconds: 2 * seconds,
        points: 120,
        select,
        subject,
      }),
    5000,
  );
  const msOf = (figures: Figures | undefined, stage: string) =>
    figures?.stages.length ? (figures.stages.find((it) => it.name === stage)?.ms ?? 0) : undefined;
  const stages = $derived(STAGES.filter((it) => msOf(handler.now, it) || msOf(handler.before, it)));
</script>

<div class="columns">
  <Card title={visible(subject)} padded>
    {#snippet aside()}
      <Button quiet href={href(['catalog'], { q: subject })}>{t('performance.inCatalog')}</Button>
      <Button
        quiet
        icon="cross"
        label={t('performance.allCommands')}
        href={href(['performance'], { ...route.query, handler: undefined })}
      />
    {/snippet}
    <Loaded of={series}>
      {#snippet children(data)}
        {const times = $derived(
          data.seconds.map((_, point) => data.startMs + point * data.pointMs),
        )}
        {const points = $derived(data.seconds.map((_, point) => figuresOf(data, subject, point)))}
        {const rates = $derived(
          points.map((it, point) => it?.rate ?? (data.seconds[point] ? 0 : null)),
        )}
        {const means = $derived(points.map((it) => it?.meanMs ?? null))}
        <h3>{t('performance.meanLatency')}</h3>
        <Chart
          label={t('performance.meanLatency')}
          {times}
          series={[{ label: t('performance.mean'), values: means }]}
          format={format.duration}
        />
        <h3>{t('performance.perSecond')}</h3>
        <Chart
          label={t('performance.perSecond')}
          {times}
          series={[{ label: t('performance.rate'), values: rates }]}
        />
      {/snippet}
    </Loaded>
  </Card>
  {#if stages.length && !isImported}
    <Card title={t('performance.stages.mean')}>
      <Table label={t('performance.stages.mean')}>
        <thead>
          <tr>
            <th>{t('performance.stage')}</th>
            <th>{t('performance.stage.meaning')}</th>
            <th class="num">{t('performance.now')}</th>
            <th class="num">{t('performance.before')}</th>
          </tr>
        </thead>
        <tbody>
          {#each stages as stage (stage)}
            <tr>
              <th scope="row"><i style:background={colorOf(stage)}></i><code>{stage}</code></th>
              <td class="wrap dim small">{tOr(`performance.stage.${stage}`, {}, '')}</td>
              <td class="num">{format.duration(msOf(handler.now, stage))}</td>
              <td class="num dim">{format.duration(msOf(handler.before, stage))}</td>
            </tr>
          {/each}
        </tbody>
      </Table>
    </Card>
  {/if}
</div>

<style>
  i {
    display: inline-block;
    width: 8px;
    height: 8px;
    margin-right: 8px;
    border-radius: 2px;
  }
</style>
