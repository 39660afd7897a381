<!-- @component The value of a field. Of a long one, it first shows the part that begins at `from`. -->
<script lang="ts">
  import { t } from '../../lib';
  import { Text } from '../../ui';
  import { EXCERPT } from './fields';

  let { text, from }: { text: string; from: number } = $props();
  let isWhole = $state(false);
</script>

{#if isWhole || text.length <= EXCERPT}
  <Text value={text} max={Infinity} />
{:else}
  <Text value={(from ? '…' : '') + text.slice(from)} max={EXCERPT} />
  <button type="button" class="link small" onclick={() => (isWhole = true)}>
    {t('history.wholeValue')}
  </button>
{/if}
