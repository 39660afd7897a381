<script lang="ts">
  import { untrack } from 'svelte';
  import { format, href, load, route, session, setQuery, t } from '../../lib';
  import { Badge, Loaded, T, Table, Text } from '../../ui';
  import GroupRow from './GroupRow.svelte';
  import type { Group, Letter } from './groups';
  import LetterActions from './LetterActions.svelte';
  import { membersOf } from './letters.svelte';

  /** How many members of a counted group are shown. */
  const SHOWN = 100;

  let { group, ondone }: { group: Group; ondone: () => void } = $props();
  const { kind, source, count, waiting, running, discarding, held } = $derived(group);
  const mayRead = $derived(session.may('reader'));
  const cause = $derived(group.cause ?? (mayRead ? t('deliveries.furtherCauses') : source));
  // Other views link to `subscriber` without a cause, which opens all groups of that source.
  const open = $derived(
    route.query.subscriber === source && (route.query.cause ?? cause) === cause,
  );
  // This is a scan, so it is repeated only if the group has changed.
  const last = $derived(group.counted?.last);
  const isCounted = $derived(!group.letters);
  const read = load(() => {
    void [count, last];
    return open && isCounted ? untrack(() => membersOf(group, SHOWN)) : undefined;
  });
  const letters = $derived(group.letters ?? read.data ?? []);
  const isSend = $derived(kind === 'send');

  const nameOf = ({ id }: Letter) => id?.slice('send:'.length);
  const positionOf = ({ id }: Letter) => id?.slice(id.lastIndexOf(':') + 1);
</script>

<GroupRow
  icon={isSend ? 'command' : 'inbox'}
  {open}
  ontoggle={() =>
    setQuery(open ? { subscriber: null, cause: null } : { subscriber: source, cause })}
>
  {#snippet summary()}
    <span>
      {#if isSend}
        <T key="deliveries.sendGroup" params={{ count, command: source }} />
      {:else}
        <T key="deliveries.group" params={{ count, subscriber: source }} />
      {/if}
      {#if waiting}<Badge tone="warn">{t('deliveries.waitBehind', { count: waiting })}</Badge>{/if}
      {#if running && !held}<Badge>{t('deliveries.beingRetried', { count: running })}</Badge>{/if}
      {#if discarding}<Badge icon="clock">
          {t('deliveries.discarding', { count: discarding })}
        </Badge>{/if}
      {#if held}<Badge icon="pause">{t('deliveries.held')}</Badge>{/if}
    </span>
    <span class="dim"><Text mono value={cause} max={240} /></span>
  {/snippet}
  {#snippet actions()}
    <LetterActions {group} {ondone} />
  {/snippet}
  <Table label={t('deliveries.letters')}>
    <thead>
      <tr>
        <th>{t(isSend ? 'deliveries.command' : 'deliveries.event')}</th>
        {#if mayRead}
          <th>{t(isSend ? 'deliveries.name' : 'deliveries.stream')}</th>
          <th>{t('deliveries.error')}</th>
        {/if}
        <th class="num">{t('deliveries.attempts')}</th>
        {#if !isSend}<th class="num">{t('deliveries.parked')}</th>{/if}
        <th class="num">{t('deliveries.lastAttempt')}</th>
        <td></td>
      </tr>
    </thead>
    <tbody>
      {#each letters as letter, index (letter.id ?? index)}
        <tr>
          {#if !mayRead}
            <td><Text value={letter.message} /></td>
          {:else if isSend}
            <td><Text value={letter.message} /></td>
            <td>
              <a class="link" href={href(route.path, { ...route.query, send: nameOf(letter) })}>
                <Text mono value={nameOf(letter)} max={48} />
              </a>
            </td>
          {:else}
            <td>
              <a class="link" href={href(['debugger'], { position: positionOf(letter) })}>
                <Text value={letter.message} />
              </a>
            </td>
            <td>
              <a class="link" href={href(['history'], { stream: letter.stream })}>
                <Text value={letter.stream} max={40} />
              </a>
            </td>
          {/if}
          {#if mayRead}<td class="wrap"><Text value={letter.error} /></td>{/if}
          <td class="num">{format.number(letter.attempts)}</td>
          {#if !isSend}<td class="num">{format.number(letter.waiting)}</td>{/if}
          <td class="num">
            {#if letter.discarding}<Badge icon="clock">
                {t('deliveries.discarding.this')}
              </Badge>{:else if letter.running}<Badge>{t('deliveries.running')}</Badge>{/if}
            {format.time(letter.at)}
          </td>
          <td class="num"><LetterActions {group} {letter} {ondone} /></td>
        </tr>
      {/each}
    </tbody>
  </Table>
  <Loaded of={read}>
    {#if count > SHOWN}<p class="dim small">
        {t('deliveries.firstOf', { shown: SHOWN, count })}
      </p>{/if}
  </Loaded>
</GroupRow>

<style>
  p {
    padding: 8px 14px;
  }
</style>
