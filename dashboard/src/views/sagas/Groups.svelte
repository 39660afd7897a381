<!-- @component The blocked and the failing sagas by cause, with their repairs. A viewer gets counts and codes. -->
<script lang="ts">
  import { clock, format, href, route, t, type Schemas } from '../../lib';
  import { Badge, Button, T, Text, Tile } from '../../ui';
  import { sagaLink, shownKey } from './links';
  import Reason from './Reason.svelte';
  import Repairs from './Repairs.svelte';
  import type { Group } from './run';

  let {
    found,
    ondone,
  }: { found: Schemas['CatgaSagaGroups'] | Schemas['CatgaSagaCounts']; ondone: () => unknown } =
    $props();
  /** The number of groups that are shown at first. */
  const FIRST = 5;
  let showsAll = $state(false);
  const isNarrowed = $derived(['key', 'text', 'since', 'until'].some((name) => route.query[name]));
</script>

<ul>
  {#if isNarrowed}
    <li class="row wrap">
      <b class="words">{t('sagas.group.allKeys')}</b>
      <Button href={href(['sagas'], { command: route.query.command })}>
        {t('sagas.group.clearKey')}
      </Button>
    </li>
  {/if}
  {#each showsAll ? found.groups : found.groups.slice(0, FIRST) as group, index ('id' in group ? group.id : index)}
    {const state = $derived(group.state as 'stuck' | 'paused' | 'failing')}
    {const full = $derived('id' in group ? (group as Group) : undefined)}
    {const tone = $derived(state === 'stuck' ? 'bad' : 'warn')}
    <li class="row wrap">
      <Tile {tone} icon={state === 'failing' ? 'refresh' : 'alert'} size={30} />
      <div class="words">
        <div class="row wrap head">
          <b>
            <T
              key={found.complete ? `sagas.group.${state}` : `sagas.group.${state}.atLeast`}
              params={{ count: group.count, command: group.command }}
            />
          </b>
          {#if group.code}<Badge {tone}><Text value={group.code} max={48} /></Badge>{/if}
          {#if full?.since}<span class="dim small">
              {t('sagas.group.since', { ago: format.ago(full.since, clock.now) })}
            </span>{/if}
        </div>
        {#if full}
          {#if full.count > 1}<p class="small"><Reason text={full.cause} /></p>{/if}
          <p class="dim small">
            {#if full.count > 1}{t('sagas.group.example')}{/if}
            <a class="link" href={sagaLink(full.example)}>
              <Text value={shownKey(full.example.key)} max={40} />
            </a>
            <Reason text={full.example.reason ?? full.example.failures?.lastError ?? ''} />
          </p>
        {/if}
      </div>
      {#if full}
        <div class="row wrap">
          <Button quiet href={href(['sagas'], { command: group.command, cause: full.id })}>
            {t('sagas.group.list')}
          </Button>
          {#if !isNarrowed}<Repairs
              of={full}
              actions={full.example.actions.filter((it) => it !== 'replace')}
              primary
              {ondone}
            />{/if}
        </div>
      {/if}
    </li>
  {/each}
  {#if !showsAll && found.groups.length > FIRST}
    <li>
      <Button quiet icon="down" onclick={() => (showsAll = true)}>
        {t('sagas.group.more', { count: found.groups.length - FIRST })}
      </Button>
    </li>
  {/if}
</ul>

<style>
  ul {
    padding: 0;
    list-style: none;
  }
  li.row {
    gap: 8px 12px;
  }
  li {
    padding: 11px 14px;
  }
  li + li {
    border-top: 1px solid var(--soft);
  }
  .words {
    flex: 1 1 320px;
    min-width: 0;
  }
  .head {
    gap: 2px 8px;
  }
  p {
    margin-top: 2px;
  }
  p a {
    margin-right: 4px;
  }
</style>
