<script lang="ts">
  import { format, href, route, session, setQuery, t } from '../../lib';
  import { Badge, T, Table, Text } from '../../ui';
  import GroupRow from './GroupRow.svelte';
  import type { Group, Letter } from './groups';
  import LetterActions from './LetterActions.svelte';

  let { group, ondone }: { group: Group; ondone: () => void } = $props();
  const { kind, source, cause, letters, waiting } = $derived(group);
  // Other views link to `subscriber` without a cause, which opens all groups of that source.
  const open = $derived(
    route.query.subscriber === source && (route.query.cause ?? cause) === cause,
  );
  const isSend = $derived(kind === 'send');
  const isHeld = $derived(letters.some((letter) => letter.held));
  const running = $derived(letters.filter((letter) => letter.running).length);
  const mayRead = $derived(session.may('reader'));

  const nameOf = ({ id }: Letter) => id?.slice('send:'.length);
  const positionOf = ({ id }: Letter) => id?.slice(id.lastIndexOf(':') + 1, id.lastIndexOf('.'));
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
        <T key="deliveries.sendGroup" params={{ count: letters.length, command: source }} />
      {:else}
        <T key="deliveries.group" params={{ count: letters.length, subscriber: source }} />
      {/if}
      {#if waiting}<Badge tone="warn">{t('deliveries.waitBehind', { count: waiting })}</Badge>{/if}
      {#if running && !isHeld}<Badge>{t('deliveries.beingRetried', { count: running })}</Badge>{/if}
      {#if isHeld}<Badge icon="pause">{t('deliveries.held')}</Badge>{/if}
    </span>
    <span class="dim"><Text mono value={cause} max={240} /></span>
  {/snippet}
  {#snippet actions()}
    <LetterActions {source} {letters} isGroup {ondone} />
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
            {#if letter.running}<Badge>{t('deliveries.running')}</Badge>{/if}
            {format.time(letter.at)}
          </td>
          <td class="num"><LetterActions {source} letters={[letter]} {ondone} /></td>
        </tr>
      {/each}
    </tbody>
  </Table>
</GroupRow>
