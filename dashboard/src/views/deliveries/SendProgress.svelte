<!-- @component How far the running attempt of a send has come, by its own report. -->
<script lang="ts">
  import { t, type Schemas } from '../../lib';

  let { progress }: { progress: NonNullable<Schemas['CatgaSend']['progress']> } = $props();
  const { done, total } = $derived(progress);
</script>

<label class="row dim small">
  <progress max={Number(total) || 1} value={Number(done)}></progress>
  {t('deliveries.progress.of', { done, total })}
</label>

<style>
  progress {
    width: 80px;
    accent-color: var(--accent);
  }
</style>
