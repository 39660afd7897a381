<script lang="ts">
  import { cluster, format, get, href, poll, session, t, type Schemas } from '../../lib';
  import { Card, Loaded, Notice, Page, Problem, Text } from '../../ui';
  import { troubles } from '../overview/problems';
  import Sentence from '../overview/Sentence.svelte';
  import Applications from './Applications.svelte';
  import FailingSends from './FailingSends.svelte';
  import { groupsOf } from './groups';
  import Leases from './Leases.svelte';
  import LetterGroup from './LetterGroup.svelte';
  import { followEvents, followSends } from './letters.svelte';
  import type { PauseList } from './pauses';
  import { failuresOf, importsOf, jobsOf, otherFindings, readersOf, troubleOf } from './reports';
  import Schedules from './Schedules.svelte';
  import Sends from './Sends.svelte';
  import Subscribers from './Subscribers.svelte';
  import WorkAction from './WorkAction.svelte';

  const subscribers = poll(() => get<Schemas['CatgaSubscribers']>('/cluster/subscribers'));
  const pauses = poll(() => get<PauseList>('/cluster/pauses'));
  const readers = $derived(readersOf(cluster.data));
  const deadSends = $derived(jobsOf(cluster.data)?.deadSends);
  const silent = $derived(
    (cluster.data?.nodes ?? []).filter((it) => !it.report).map((it) => it.name),
  );

  const events = followEvents();
  const sends = followSends();
  const eventGroups = $derived(groupsOf(events.data ?? []));
  const listed = $derived((events.data?.length ?? 0) + (deadSends ?? 0));
  const trouble = $derived(troubleOf(cluster.data));
  const failures = $derived(failuresOf(cluster.data));
  const findings = $derived(otherFindings(cluster.data));
  const areSendsFailing = $derived(findings.some((it) => it.code === 'sends-failing'));
  // The overview links to this screen for each of them.
  const others = $derived(
    cluster.data
      ? troubles({ ...cluster.data, findings }).filter((it) =>
          it.href.startsWith(href(['deliveries'])),
        )
      : [],
  );
  let failingSends = $state<{ refresh: () => Promise<void> }>();
  const headline = $derived.by(() => {
    if (!cluster.data) return t('deliveries.title');
    const count = Math.max(listed, trouble.letters);
    const down = importsOf(cluster.data).filter((it) => it.downOn.length).length;
    if (trouble.paused) return t('deliveries.headline.paused', { count: trouble.paused });
    if (count) return t('deliveries.headline.letters', { count });
    if (down) return t('deliveries.headline.down', { count: down });
    const failing = new Set(failures.map((it) => it.name)).size;
    if (failing) return t('deliveries.headline.failing', { count: failing });
    if (others[0]) return others[0].title;
    if (pauses.data?.items.length) return t('deliveries.headline.pauses');
    return t(
      silent.length || deadSends === undefined
        ? 'deliveries.headline.partial'
        : 'deliveries.headline.good',
    );
  });
</script>

<Page crumbs={[{ label: t('deliveries.title') }]}>
  <div>
    <h1>{headline}</h1>
    <p class="dim">
      {t(
        trouble.paused
          ? 'deliveries.aboutPaused'
          : listed
            ? 'deliveries.aboutLetters'
            : 'deliveries.about',
      )}
    </p>
  </div>
  {#if silent.length}
    <Notice tone="warn">
      {t('deliveries.silent', { count: silent.length, nodes: format.list(silent) })}
    </Notice>
  {/if}
  {#each pauses.data?.items ?? [] as { kind, name, since, by, reason } (`${kind}/${name}`)}
    <Notice tone="warn">
      {t(`deliveries.paused.${kind}`, {
        name,
        by: by ?? t('deliveries.anOperator'),
        time: format.time(since),
      })}
      {#if reason}<div class="dim"><Text value={reason} max={500} /></div>{/if}
      {#snippet actions()}<WorkAction
          verb="resume"
          {kind}
          {name}
          ondone={pauses.refresh}
        />{/snippet}
    </Notice>
  {/each}
  {#each others as { id, tone, title, detail } (id)}
    <Notice {tone}>
      <b>{title}</b>
      <div class="dim"><Sentence text={detail} max={400} /></div>
    </Notice>
  {/each}
  {#if areSendsFailing}<FailingSends {pauses} bind:this={failingSends} />{/if}
  {#if listed || events.problem}
    <Card title={t('deliveries.letters')}>
      {#snippet aside()}{t(
          session.may('reader') ? 'deliveries.byCause' : 'deliveries.byEvent',
        )}{/snippet}
      <Loaded of={events}>
        {#each eventGroups as group (group.key)}
          <LetterGroup {group} ondone={events.refresh} />
        {/each}
      </Loaded>
      {#each sends.data ?? [] as group (group.key)}
        <LetterGroup {group} ondone={sends.refresh} />
      {/each}
      {#if sends.problem}<Problem problem={sends.problem} />{/if}
    </Card>
  {/if}
  <Subscribers {subscribers} {readers} {failures} {pauses} />
  <Applications />
  <Sends {pauses} onchange={() => Promise.all([sends.refresh(), failingSends?.refresh()])} />
  <Schedules {pauses} />
  {#if session.may('reader')}<Leases />{/if}
</Page>
