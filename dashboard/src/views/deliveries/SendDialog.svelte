<!-- @component The send that the address names, with its payload. -->
<script lang="ts">
  import { format, get, load, route, setQuery, t, type Schemas } from '../../lib';
  import { Badge, Dialog, Json, Loaded, Notice, Text } from '../../ui';
  import CompensatedSaga from './CompensatedSaga.svelte';
  import { isPaused, type Pauses } from './pauses';
  import SendActions from './SendActions.svelte';
  import SendProgress from './SendProgress.svelte';
  import WorkAction from './WorkAction.svelte';

  let { pauses, onchange }: { pauses: Pauses; onchange: () => unknown } = $props();
  const name = $derived(route.query.send);
  const send = load(() =>
    name === undefined ? undefined : get<Schemas['CatgaSend']>('/cluster/sends/-', { name }),
  );
  const close = () => setQuery({ send: null });
  const isGone = $derived(send.problem?.code === 'not-found');
  const isRunning = $derived(Boolean(send.data?.running) && !isGone);

  // A payload may be large, so only a running attempt is followed.
  $effect(() => {
    if (!isRunning) return;
    const timer = setInterval(() => send.loading || send.refresh(), 2000);
    return () => clearInterval(timer);
  });

  function changed() {
    close();
    onchange();
  }
</script>

<Dialog title={t('deliveries.send')} bind:open={() => name !== undefined, close}>
  {#if isGone}<Notice>{t('deliveries.sendGone')}</Notice>{:else}<Loaded of={send}>
      {#snippet children({
        command,
        due,
        attempts,
        lastError,
        payload,
        running,
        compensatedSaga,
        schedule,
        progress,
      })}
        <dl>
          <dt>{t('deliveries.name')}</dt>
          <dd><Text mono value={name ?? ''} /></dd>
          <dt>{t('deliveries.command')}</dt>
          <dd>
            <Text value={command} />
            {#if compensatedSaga}
              <CompensatedSaga saga={compensatedSaga} />
              <div class="dim small">{t('deliveries.repeatedCompensation.why')}</div>
            {/if}
          </dd>
          {#if schedule}
            <dt>{t('deliveries.rule')}</dt>
            <dd><Text mono value={schedule.rule} /></dd>
            <dt>{t('deliveries.occurrence')}</dt>
            <dd>{format.time(schedule.occurrence)}</dd>
          {/if}
          <dt>{t('deliveries.due')}</dt>
          <dd>
            {due ? format.time(due) : t('deliveries.deadLetter')}
            {#if running}<Badge>{t('deliveries.running')}</Badge>{/if}
          </dd>
          {#if progress}
            <dt>{t('deliveries.progress')}</dt>
            <dd><SendProgress {progress} /></dd>
          {/if}
          <dt>{t('deliveries.failedAttempts')}</dt>
          <dd>{format.number(attempts)}</dd>
          {#if lastError}
            <dt>{t('deliveries.error')}</dt>
            <dd class="bad"><Text value={lastError} /></dd>
          {/if}
        </dl>
        <Json value={payload} />
      {/snippet}
    </Loaded>{/if}
  {#snippet actions()}
    {#if send.data && !isGone}
      {const { name, command, version, due, running, attempts, schedule } = $derived(send.data)}
      {const held = $derived(isPaused(pauses, 'send', command))}
      <SendActions send={send.data} {held} ondone={changed} />
      {#if name && due && !running && !attempts && !held}
        <WorkAction verb="run" kind="send" {name} {version} ondone={changed}>
          {#if schedule}<p>{t('deliveries.run.occurrence')}</p>{/if}
        </WorkAction>
      {/if}
    {/if}
  {/snippet}
</Dialog>
