<!-- @component Scrolls over a tall drawing, and tells its content which part to draw. -->
<script lang="ts">
  import { untrack, type Snippet } from 'svelte';

  interface Props {
    label: string;
    height: number;
    /** The most that it takes of the page. */
    most: number;
    /** The place that it scrolls to, whenever that changes. */
    reveal: number | undefined;
    width?: number;
    /** Gets the first and the last place to draw. */
    children: Snippet<[number, number]>;
  }

  let { label, height, most, reveal, width = $bindable(0), children }: Props = $props();
  /** Drawn beyond the edges, so that the keyboard finds the next button. */
  const MARGIN = 240;
  let element = $state<HTMLElement>();
  let top = $state(0);
  const place = $derived(reveal);

  $effect(() => {
    if (!element || place === undefined) return;
    const [own, shown] = [element, element.clientHeight];
    if (place < own.scrollTop || place > own.scrollTop + shown - 30)
      own.scrollTop = place - shown / 2;
    untrack(() => (top = own.scrollTop));
  });
</script>

<!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard must be able to scroll it) -->
<div
  class="window"
  role="group"
  aria-label={label}
  tabindex="0"
  style:max-height="{most}px"
  bind:this={element}
  bind:clientWidth={width}
  onscroll={(event) => (top = event.currentTarget.scrollTop)}
>
  <div class="drawing" style:height="{height}px">
    {@render children(top - MARGIN, top + most + MARGIN)}
  </div>
</div>

<style>
  .window {
    overflow: auto;
    outline-offset: -2px;
  }
  .drawing {
    position: relative;
  }
</style>
