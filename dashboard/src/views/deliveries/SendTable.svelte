<script lang="ts">
  import { clock, format, href, route, session, t, type Schemas } from '../../lib';
  import { Badge, Table, Text } from '../../ui';
  import CompensatedSaga from './CompensatedSaga.svelte';
  import { isPaused, type Pauses } from './pauses';

  let { sends, pauses }: { sends: Schemas['CatgaSend'][]; pauses?: Pauses } = $props();
  const hasErrors = $derived(sends.some((it) => it.lastError));
</script>

<Table label={t('deliveries.sends')}>
  <thead>
    <tr>
      <th>{t('deliveries.command')}</th>
      {#if session.may('reader')}<th>{t('deliveries.name')}</th>{/if}
      {#if hasErrors}<th>{t('deliveries.error')}</th>{/if}
      <th class="num">{t('deliveries.failedAttempts')}</th>
      <th class="num">{t('deliveries.due')}</th>
    </tr>
  </thead>
  <tbody>
    {#each sends as send, index (send.name ?? index)}
      {const { name, command, lastError, attempts, due, running } = $derived(send)}
      <tr>
        <th>
          <Text value={command} />
          {#if send.compensatedSaga}<CompensatedSaga saga={send.compensatedSaga} />{/if}
        </th>
        {#if name !== undefined}
          <td>
            <a class="link" href={href(route.path, { ...route.query, send: name })}>
              <Text mono value={name} max={48} />
            </a>
          </td>
        {/if}
        {#if hasErrors}<td class="wrap"><Text value={lastError} max={160} /></td>{/if}
        <td class={['num', { warn: attempts }]}>{format.number(attempts)}</td>
        <td class="num" title={format.time(due)}>
          {#if isPaused(pauses, 'send', command)}<Badge tone="warn">
              {t('deliveries.state.paused-by-operator')}
            </Badge>{:else if running}<Badge>{t('deliveries.running')}</Badge>{/if}
          {#if !due}<Badge tone="warn">
              {t('deliveries.deadLetter')}
            </Badge>{:else}{format.ago(due, clock.now)}{/if}
        </td>
      </tr>
    {/each}
  </tbody>
</Table>
