<script lang="ts">
  import { clock, format, href, route, session, t, type Schemas } from '../../lib';
  import { Badge, Table, Text } from '../../ui';
  import CompensatedSaga from './CompensatedSaga.svelte';
  import { isPaused, type Pauses } from './pauses';
  import SendProgress from './SendProgress.svelte';

  interface Props {
    label: string;
    sends: Schemas['CatgaSend'][];
    pauses: Pauses;
  }

  let { label, sends, pauses }: Props = $props();
  const hasErrors = $derived(sends.some((it) => it.lastError));
</script>

<Table {label}>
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
      {const { name, command, lastError, attempts, due, running, schedule } = $derived(send)}
      <tr>
        <th>
          <Text value={command} />
          {#if send.compensatedSaga}<CompensatedSaga saga={send.compensatedSaga} />{/if}
          {#if schedule}<div class="dim small">
              {t('deliveries.recurs', {
                rule: schedule.rule,
                time: format.time(schedule.occurrence),
              })}
            </div>{/if}
          {#if send.progress}<SendProgress progress={send.progress} />{/if}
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
        <td class="num">
          {#if running}<Badge>{t('deliveries.running')}</Badge>{/if}
          {#if isPaused(pauses, 'send', command)}<Badge tone="warn">
              {t('deliveries.state.paused-by-operator')}
            </Badge>{/if}
          {#if due}
            <span class="dim small">{format.ago(due, clock.now)} ·</span>
            {format.time(due)}
          {:else}
            <Badge tone="warn">{t('deliveries.deadLetter')}</Badge>
          {/if}
        </td>
      </tr>
    {/each}
  </tbody>
</Table>

<style>
  th > :global(.small) {
    font-weight: 400;
  }
</style>
