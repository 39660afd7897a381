<!-- @component Finds sagas by state, command, the beginning of their key, a value, outcome, time or group. -->
<script lang="ts">
  import { format, get, href, load, route, setQuery, t, visible, type Schemas } from '../../lib';
  import { Button, Card, Choice, CommandLine, Empty, Loaded, Table, Text } from '../../ui';
  import { looked, Scan } from '../find/scan.svelte';
  import Awaits from './Awaits.svelte';
  import { sagaLink, shownKey } from './links';
  import { STATE_TONES, type SagaState } from './run';
  import Standing from './Standing.svelte';

  interface Props {
    /** They are suggested. */
    commands: string[];
    counted: Pick<Schemas['CatgaSagaGroups'], 'counts' | 'complete'> | undefined;
  }

  let { commands, counted }: Props = $props();
  type State = SagaState | '' | 'failing' | 'all';
  const STATES = ['', 'failing', ...Object.keys(STATE_TONES), 'all'] as State[];
  const OUTCOMES = ['reply', 'rejection', 'fault'] as const;
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  const filter = $derived({
    state: route.query.state,
    command: route.query.command,
    key: route.query.key,
    text: route.query.text,
    cause: route.query.cause,
    outcome: route.query.outcome,
    since: route.query.since,
    until: route.query.until,
  });
  const scan = new Scan();
  const found = load(() =>
    scan.read(
      (from = route.query.from) =>
        get<Schemas['CatgaSagaPage']>('/cluster/sagas', { ...filter, from, limit: 50 }),
      (page) => !page.items.length,
    ),
  );
  const options = $derived(
    Object.entries(filter).flatMap(([name, value]) => (value ? [`--${name}=${value}`] : [])),
  );
  const hasEnded = $derived(filter.state === 'ended' || filter.state === 'all');
  const id = $props.id();
  let command = $derived(route.query.command ?? '');
  let key = $derived(route.query.key ?? '');
  let text = $derived(route.query.text ?? '');
  let since = $derived(format.local(route.query.since));
  let until = $derived(format.local(route.query.until));

  export const refresh = found.refresh;

  /** The name of a state, and the number of its sagas if that is known for the search. */
  function labelOf(state: State): string {
    const name = t(`sagas.state.${state || 'open'}`);
    const own = counted?.counts.filter(
      (it) => (!state || it.state === state) && (!filter.command || it.command === filter.command),
    );
    const count =
      filter.key || filter.text || filter.cause || filter.since || filter.until
        ? 0
        : own?.reduce((sum, it) => sum + it.count, 0);
    return count
      ? t(counted?.complete ? 'sagas.counted' : 'sagas.counted.atLeast', { name, count })
      : name;
  }

  function search(state: string | undefined, outcome = filter.outcome) {
    const wanted = {
      state,
      outcome: (state === 'ended' && outcome) || undefined,
      since: since ? new Date(since).toISOString() : undefined,
      until: until ? new Date(until).toISOString() : undefined,
      command: command.trim() || undefined,
      // A pasted key may end with a blank, and a shorter beginning finds no less.
      key: key.trimEnd() || undefined,
      text: text.trim() || undefined,
      cause: undefined,
      from: undefined,
    };
    if (Object.entries(wanted).every(([name, value]) => route.query[name] === value))
      void found.refresh();
    else setQuery(wanted);
  }

  /** Whoever looks for a value does not know whether its saga has ended. */
  function submit() {
    const isNewValue = text.trim() && !filter.text;
    search(filter.state ?? (isNewValue ? 'all' : undefined));
  }
</script>

<Card>
  <form
    class="row wrap"
    role="search"
    aria-label={t('sagas.search')}
    onsubmit={(event) => (event.preventDefault(), submit())}
  >
    <Choice
      label={t('sagas.state')}
      options={STATES.map((value) => ({ value, label: labelOf(value) }))}
      value={filter.state ?? ''}
      onchange={(it) => search(it || undefined)}
    />
    {#if filter.cause}<Button icon="cross" onclick={() => search(filter.state)}>
        {t('sagas.oneCause')}
      </Button>{/if}
    <div class="row wrap">
      <input
        list={id}
        aria-label={t('sagas.command')}
        placeholder={t('sagas.command')}
        spellcheck="false"
        bind:value={command}
      />
      <datalist {id} translate="no">
        {#each commands as name (name)}<option value={name}>{visible(name)}</option>{/each}
      </datalist>
      <input
        aria-label={t('sagas.keyPrefix')}
        placeholder={t('sagas.keyPrefix')}
        spellcheck="false"
        bind:value={key}
      />
      <input
        aria-label={t('sagas.value')}
        placeholder={t('sagas.value')}
        spellcheck="false"
        bind:value={text}
      />
      <select
        aria-label={t('sagas.answer')}
        value={filter.outcome ?? ''}
        onchange={(event) => search('ended', event.currentTarget.value)}
      >
        <option value="">{t('sagas.outcome.any')}</option>
        {#each OUTCOMES as value (value)}<option {value}>
            {t(`sagas.outcome.${value}`)}
          </option>{/each}
      </select>
      <label class="dim small">
        {t('sagas.beganFrom', { zone })} <input type="datetime-local" bind:value={since} />
      </label>
      <label class="dim small">
        {t('sagas.beganBefore')} <input type="datetime-local" bind:value={until} />
      </label>
      <Button type="submit" icon="search">{t('sagas.search')}</Button>
    </div>
  </form>
  <Loaded of={found}>
    {#snippet children(page)}
      {const { items, next, complete } = $derived(page)}
      {#if items.length}
        <Table label={t('sagas.title')}>
          <thead>
            <tr>
              <th>{t('sagas.key')}</th><th>{t('sagas.command')}</th><th>{t('sagas.caller')}</th><th>
                {t(filter.state === 'ended' ? 'sagas.answer' : 'sagas.state')}
              </th><th>{t('sagas.began')}</th><th>{t('sagas.progress')}</th>
            </tr>
          </thead>
          <tbody>
            {#each items as saga (sagaLink(saga))}
              <tr>
                <th scope="row">
                  <a class="link" href={sagaLink(saga)}>
                    <Text value={shownKey(saga.key)} max={40} />
                  </a>
                </th>
                <td><Text value={saga.command} max={40} /></td>
                <td class="dim"><Text value={saga.principal} max={32} /></td>
                <td>
                  <Standing {saga} />
                </td>
                <td class="dim">{format.time(saga.began)}</td>
                <td class="dim reason">
                  <Awaits {saga} />
                </td>
              </tr>
            {/each}
          </tbody>
        </Table>
      {:else}
        <Empty
          icon="saga"
          title={t(!complete ? 'sagas.none.yet' : route.query.from ? 'ui.noMore' : 'sagas.none')}
        >
          {#if !hasEnded}<a
              class="link"
              href={href(['sagas'], { ...filter, state: 'ended', cause: undefined })}
            >
              {t('sagas.none.ended')}
            </a>{/if}
        </Empty>
      {/if}
      <footer class="row wrap">
        <div class="line"><CommandLine args={['sagas', 'list', ...options]} /></div>
        {#if !complete}<span class="dim small">{looked(page)}</span>{/if}
        {#if route.query.from}<Button icon="back" href={href(['sagas'], filter)}>
            {t('sagas.firstPage')}
          </Button>{/if}
        {#if next !== null}<Button icon="next" href={href(['sagas'], { ...filter, from: next })}>
            {t(complete ? 'sagas.nextPage' : 'sagas.searchOn')}
          </Button>{/if}
      </footer>
    {/snippet}
  </Loaded>
  {#if scan.progress}<footer class="dim small">{looked(scan.progress)}</footer>{/if}
</Card>

<style>
  form,
  footer {
    padding: 8px 14px;
  }
  form {
    border-bottom: 1px solid var(--line);
  }
  footer {
    border-top: 1px solid var(--soft);
  }
  div > input {
    width: 160px;
  }
  .line {
    flex: 1 1 300px;
    min-width: 0;
  }
  .reason {
    width: 100%;
    max-width: 0;
    min-width: 140px;
    overflow: hidden;
    text-overflow: ellipsis;
  }
  tbody :global(bdi) {
    white-space: pre;
  }
</style>
