<!-- @component The sends that are no longer retried, by their command and cause. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { get, load, route, setQuery, t, type Schemas } from '../../lib';
  import { Loaded, T, Text } from '../../ui';
  import GroupRow from './GroupRow.svelte';
  import { causeOf, grouped } from './groups';
  import SendActions from './SendActions.svelte';
  import SendTable from './SendTable.svelte';

  let { count }: { count: number } = $props();

  // The node reads all sends to find these, so it is asked again only when their number changes.
  const sends = load(() =>
    get<Schemas['CatgaSends']>('/cluster/sends', { deadLetters: true, limit: 1000 }),
  );
  let loadedFor = untrack(() => count);
  $effect(() => {
    if (count !== loadedFor) void sends.refresh();
    loadedFor = count;
  });
</script>

<Loaded of={sends}>
  {#snippet children({ items })}
    {#each grouped(items, causeOf) as [cause, group] (cause)}
      {const command = $derived(group[0]?.command)}
      {const open = $derived(route.query.sends === cause)}
      <GroupRow icon="command" {open} ontoggle={() => setQuery({ sends: open ? null : cause })}>
        {#snippet summary()}
          <span><T key="deliveries.sendGroup" params={{ count: group.length, command }} /></span>
          {#if group[0]?.lastError}<span class="dim">
              <Text mono value={group[0].lastError} max={240} />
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
