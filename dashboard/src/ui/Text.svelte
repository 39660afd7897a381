<!-- @component Shows text of users as it is, with escapes for invisible characters. -->
<script lang="ts">
  import { escape, HIDDEN } from '../lib/escape';

  interface Props {
    value: string | null | undefined;
    mono?: boolean;
    /** Longer text is cut. */
    max?: number;
  }

  let { value, mono, max = 2000 }: Props = $props();
  const text = $derived(value ?? '–');
  const isCut = $derived(text.length > max);
  const pieces = $derived(
    (isCut ? `${text.slice(0, max).replace(/\p{Cs}$/u, '')}…` : text).split(HIDDEN),
  );
</script>

<bdi
  class={{ mono }}
  translate="no"
  title={isCut ? text.slice(0, 2000).replace(HIDDEN, escape) : undefined}
>
  {#each pieces as piece, index (index)}{#if index % 2}<span>
        {escape(piece)}
      </span>{:else}{piece}{/if}{/each}
</bdi>

<style>
  bdi {
    white-space-collapse: preserve;
    overflow-wrap: anywhere;
  }
  span {
    border-radius: 3px;
    background: var(--warn-bg);
    color: var(--warn);
    font: 0.9em var(--mono);
  }
</style>
