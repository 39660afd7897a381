<!-- @component The sends that are no longer retried, by their command and cause. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { cluster, get, load, route, setQuery, t, type Schemas } from '../../lib';
  import { grouped } from '../../lib/grouped';
  import { Loaded, T, Text } from '../../ui';
  import GroupRow from './GroupRow.svelte';
  import { jobsOf } from './reports';
  import SendActions from './SendActions.svelte';
  import SendTable from './SendTable.svelte';

  let { count }: { count: number } = $props();

  const causeOf = (send: Schemas['CatgaSend']) => send.cause ?? send.lastError ?? '';
  const sends = load(() =>
    get<Schemas['CatgaSends']>('/cluster/sends', { deadLetters: true, limit: 1000 }),
  );
  // A send may be retried and die again between two counts. But the node reads all sends to find these, so with
  // an equal count the page waits a millisecond for each of them.
  let asked = { count: untrack(() => count), at: Date.now() };
  $effect(() => {
    const pause = 1000 + count + (jobsOf(cluster.data)?.waitingSends ?? 0);
    const isOld = Date.now() - asked.at > pause && !untrack(() => sends.loading);
    if (count === asked.count && !isOld) return;
    asked = { count, at: Date.now() };
    void sends.refresh();
  });
</script>

<Loaded of={sends}>
  {#snippet children({ items })}
    {#each grouped(items, (it) => `${it.command} ${causeOf(it)}`) as [cause, group] (cause)}
      {const command = $derived(group[0]?.command)}
      {const open = $derived(route.query.sends === cause)}
      <GroupRow icon="command" {open} ontoggle={() => setQuery({ sends: open ? null : cause })}>
        {#snippet summary()}
          <span><T key="deliveries.sendGroup" params={{ count: group.length, command }} /></span>
          {#if group[0]?.lastError}<span class="dim">
              <Text
                mono
                value={group.length > 1 ? causeOf(group[0]) : group[0].lastError}
                max={240}
              />
            </span>{/if}
        {/snippet}
        {#snippet actions()}<SendActions sends={group} ondone={sends.refresh} />{/snippet}
        <SendTable sends={group} />
      </GroupRow>
    {/each}
    {#if items.length === 1000 && count > items.length}
      <p class="dim small">{t('deliveries.firstOf', { shown: items.length, count })}</p>
    {/if}
  {/snippet}
</Loaded>

<style>
  p {
    padding: 8px 14px;
  }
</style>
