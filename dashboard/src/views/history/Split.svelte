<!-- @component A list beside the details of its chosen row. On a narrow screen they follow each other. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { t } from '../../lib';

  let { head, children, details }: { head: Snippet; children: Snippet; details: Snippet } =
    $props();
</script>

<div class="split">
  <div class="list">
    <div class="head stack">{@render head()}</div>
    {@render children()}
  </div>
  <!-- svelte-ignore a11y_no_noninteractive_tabindex (the keyboard must be able to scroll it) -->
  <div class="details" role="region" aria-label={t('history.details')} tabindex="0">
    {@render details()}
  </div>
</div>

<style>
  .split {
    display: grid;
    flex: 1;
    grid-template-columns: minmax(0, 1fr) clamp(360px, 42%, 560px);
    min-height: 0;
  }
  .list,
  .details {
    position: relative;
    overflow-y: auto;
    outline-offset: -2px;
  }
  .head {
    gap: 10px;
    padding: 18px 20px 14px;
    border-bottom: 1px solid var(--line);
  }
  .details {
    border-left: 1px solid var(--line);
  }
  .details > :global(section) {
    padding: 18px 20px;
  }
  .details > :global(section + section) {
    border-top: 1px solid var(--line);
  }
  @media (width < 1000px) {
    .split {
      display: block;
      flex: none;
    }
    .list {
      max-height: 55vh;
    }
    .details {
      border-top: 1px solid var(--line);
      border-left: 0;
    }
  }
</style>
