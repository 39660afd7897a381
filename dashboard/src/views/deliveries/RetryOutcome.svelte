<!-- @component Follows a recorded retry, and says if it waits or has failed again. -->
<script lang="ts">
  import { onMount } from 'svelte';
  import { Problem, t } from '../../lib';
  import { Notice, Problem as ProblemNotice, Text } from '../../ui';
  import { stateOf, type Retried, type Subject } from './retried';

  let { subject, onended }: { subject: Subject; onended: () => void } = $props();
  let retried = $state.raw<Retried>({ state: 'waiting' });
  let problem = $state.raw<Problem>();

  // Not with `poll`, whose answers an open dialog holds back.
  onMount(() => {
    let isShown = true;
    void (async () => {
      for (let wait = 100; retried.state !== 'dead'; wait = Math.min(2 * wait, 2000)) {
        await new Promise((resolve) => setTimeout(resolve, wait));
        if (!isShown) return;
        try {
          retried = await stateOf(subject);
          problem = undefined;
        } catch (error) {
          problem = Problem.from(error);
        }
        if (isShown && retried.state === 'ended') return onended();
      }
    })();
    return () => (isShown = false);
  });
</script>

{#if 'error' in retried}
  <Notice tone="bad">
    <b>{t(`deliveries.retried.${retried.state}`)}</b>
    <p><Text value={retried.error} max={500} /></p>
  </Notice>
{:else if retried.state !== 'ended'}
  <Notice icon={retried.state === 'held' ? 'pause' : 'clock'}>
    {t(`deliveries.retried.${retried.state}`)}
  </Notice>
{/if}
{#if problem}<ProblemNotice {problem} />{/if}
