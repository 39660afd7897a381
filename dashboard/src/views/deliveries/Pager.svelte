<!-- @component Moves through a list whose place is the parameter `name` of the address. -->
<script lang="ts">
  import { route, setQuery, t } from '../../lib';
  import { Button } from '../../ui';

  let { name, next }: { name: string; next: string | null | undefined } = $props();
  /** The node lists only forwards, so this remembers from where each page was reached. */
  let turns = $state.raw<{ from: string | undefined; to: string }[]>([]);
  const here = $derived(route.query[name]);
  const arrival = $derived(turns.findLast((turn) => turn.to === here));

  function turn(to: string) {
    turns = [...turns, { from: here, to }];
    setQuery({ [name]: to });
  }
</script>

{#if here}<Button onclick={() => setQuery({ [name]: null })}>
    {t('deliveries.firstPage')}
  </Button>{/if}
{#if arrival}<Button
    icon="back"
    label={t('deliveries.previousPage')}
    onclick={() => setQuery({ [name]: arrival.from ?? null })}
  />{/if}
{#if next}<Button icon="next" label={t('deliveries.nextPage')} onclick={() => turn(next)} />{/if}
