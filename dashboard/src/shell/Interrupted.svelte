<!-- @component The result of a change whose own dialog has gone, in any view and at the login. -->
<script lang="ts">
  import { t } from '../lib';
  import { interrupted } from '../lib/runs.svelte';
  import { Dialog } from '../ui';
  import Outcome from '../ui/Outcome.svelte';
</script>

{#each interrupted.slice(0, 1) as run (run)}
  <Dialog title={t('shell.interrupted')} open onclose={() => interrupted.shift()}>
    <p><b>{run.title}</b></p>
    {#if run.isRunning}<p role="status">{t('shell.interrupted.waiting')}</p>
    {:else}<Outcome progress={run.progress} running={false} />{/if}
  </Dialog>
{/each}
