<!-- @component Says that a send repeats a compensation, and of which saga. A viewer gets no key. -->
<script lang="ts">
  import { t, type Schemas } from '../../lib';
  import { Text } from '../../ui';
  import { sagaLink, shownKey } from '../sagas/links';

  let { saga }: { saga: Schemas['CatgaCompensatedSaga'] } = $props();
  const { command, key, principal } = $derived(saga);
</script>

<div class="dim small" title={t('deliveries.repeatedCompensation.why')}>
  {t('deliveries.repeatedCompensation', { command })}
  {#if key != null}
    <a class="link" href={sagaLink({ command, key, principal })}>
      <Text mono value={shownKey(key)} max={48} />
    </a>
  {/if}
</div>
