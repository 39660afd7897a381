<!-- @component The send that the address names, with its payload. -->
<script lang="ts">
  import { format, get, load, route, setQuery, t, type Schemas } from '../../lib';
  import { Badge, Dialog, Json, Loaded, Text } from '../../ui';
  import CompensatedSaga from './CompensatedSaga.svelte';
  import SendActions from './SendActions.svelte';
  import WorkAction from './WorkAction.svelte';

  const name = $derived(route.query.send);
  const send = load(() =>
    name === undefined ? undefined : get<Schemas['CatgaSend']>('/cluster/sends/-', { name }),
  );
  const close = () => setQuery({ send: null });
</script>

<Dialog title={t('deliveries.send')} bind:open={() => name !== undefined, close}>
  <Loaded of={send}>
    {#snippet children({ command, due, attempts, lastError, payload, running, compensatedSaga })}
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
        <dt>{t('deliveries.due')}</dt>
        <dd>
          {due ? format.time(due) : t('deliveries.deadLetter')}
          {#if running}<Badge>{t('deliveries.running')}</Badge>{/if}
        </dd>
        <dt>{t('deliveries.failedAttempts')}</dt>
        <dd>{format.number(attempts)}</dd>
        {#if lastError}
          <dt>{t('deliveries.error')}</dt>
          <dd class="bad"><Text value={lastError} /></dd>
        {/if}
      </dl>
      <Json value={payload} />
    {/snippet}
  </Loaded>
  {#snippet actions()}
    {#if send.data}<SendActions send={send.data} ondone={close} />{/if}
    {#if send.data?.name && send.data.due && !send.data.running && !send.data.attempts}
      <WorkAction
        verb="run"
        kind="send"
        name={send.data.name}
        version={send.data.version}
        ondone={close}
      />{/if}
  {/snippet}
</Dialog>
