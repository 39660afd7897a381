<!-- @component Repeats in colour what the text beside it says. -->
<script lang="ts">
  import type { Tone } from '../lib';

  let { tone = 'good' }: { tone?: Tone } = $props();
</script>

<span class={tone}></span>

<style>
  span {
    display: inline-block;
    flex: none;
    width: 7px;
    height: 7px;
    border-radius: 50%;
    background: var(--tone-bar);
    vertical-align: 1px;
  }
</style>
