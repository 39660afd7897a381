<!-- @component A field that chooses the event of a stream by its version. -->
<script lang="ts">
  import { get, Problem, setQuery, t, type Schemas } from '../../lib';
  import { Button } from '../../ui';
  import Failure from '../../ui/Problem.svelte';
  import { cursor } from './events';

  let { stream }: { stream: string } = $props();
  let version = $state<number>();
  let outcome = $state<'missing' | Problem>();

  async function onsubmit(submit: SubmitEvent) {
    submit.preventDefault();
    try {
      const query = { stream, version, limit: 1 };
      const [event] = (await get<Schemas['HistoryPage']>('/cluster/history/events', query)).events;
      outcome = event?.version === query.version ? undefined : 'missing';
      if (event && !outcome) setQuery({ at: cursor(event) });
    } catch (error) {
      outcome = Problem.from(error);
    }
  }
</script>

<form class="row wrap" {onsubmit}>
  <label class="row dim">
    {t('history.goToVersion')}
    <input type="number" min="1" required bind:value={version} style:width="8em" />
  </label>
  <Button type="submit">{t('history.go')}</Button>
  {#if outcome === 'missing'}<span class="warn" role="status">{t('history.noVersion')}</span>{/if}
</form>
{#if outcome instanceof Problem}<Failure problem={outcome} />{/if}
