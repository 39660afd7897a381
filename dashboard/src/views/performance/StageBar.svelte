<!-- @component The stages of a command as one bar, with the name of the longest. -->
<script lang="ts" module>
  const COLORS: Record<string, string> = {
    retry: '--bad-bar',
    forward: '--type',
    handler: '--accent-bar',
    sync: '--warn-bar',
    replicate: '--undo-bar',
    show: '--good-bar',
  };

  export const colorOf = (stage: string) => `var(${COLORS[stage] ?? '--wire'})`;
</script>

<script lang="ts">
  import { format } from '../../lib';
  import { sum, type Stage } from './handlers';

  let { stages }: { stages: Stage[] } = $props();
  const total = $derived(sum(stages.map((it) => it.ms)));
  const longest = $derived(stages.toSorted((one, other) => other.ms - one.ms)[0]);
</script>

{#if longest}
  <div class="row">
    <div class="bar" aria-hidden="true">
      {#each stages as { name, ms } (name)}
        <i
          style:flex-grow={ms / total}
          style:background={colorOf(name)}
          title="{name} {format.duration(ms)}"
        ></i>
      {/each}
    </div>
    <span class="dim small"><code>{longest.name}</code> {format.percent(longest.ms / total)}</span>
  </div>
{/if}

<style>
  .bar {
    display: flex;
    flex: 1;
    min-width: 48px;
    max-width: 220px;
    height: 8px;
    border-radius: 4px;
    overflow: hidden;
  }
  span {
    min-width: 104px;
  }
</style>
