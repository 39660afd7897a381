<!-- @component Moves through a list whose place is the parameter `name` of the address. -->
<script lang="ts">
  import { route, setQuery, t } from '../../lib';
  import { Button } from '../../ui';

  let { name, next }: { name: string; next: string | null | undefined } = $props();
</script>

{#if route.query[name]}<Button onclick={() => setQuery({ [name]: null })}>
    {t('deliveries.firstPage')}
  </Button>{/if}
{#if next}<Button
    icon="next"
    label={t('deliveries.nextPage')}
    onclick={() => setQuery({ [name]: next })}
  />{/if}
