<!-- @component A row of buttons, of which one is pressed. -->
<script lang="ts" generics="V">
  interface Props {
    label: string;
    options: readonly { value: V; label: string }[];
    value: V;
    onchange: (value: V) => void;
  }

  let { label, options, value, onchange }: Props = $props();
</script>

<div role="group" aria-label={label}>
  {#each options as option (option.value)}
    <button
      type="button"
      aria-pressed={option.value === value}
      onclick={() => onchange(option.value)}
    >
      {option.label}
    </button>
  {/each}
</div>

<style>
  div {
    display: inline-flex;
    flex-wrap: wrap;
    width: fit-content;
    padding: 2px;
    border-radius: 7px;
    background: var(--soft);
  }
  button {
    min-height: 24px;
    padding: 0 9px;
    border-radius: 5px;
    color: var(--dim);
    font-size: 12px;
    font-weight: 500;
    white-space: nowrap;
  }
  button:hover {
    color: var(--text);
  }
  [aria-pressed='true'] {
    background: var(--panel);
    box-shadow: 0 1px 2px #0000001f;
    color: var(--text);
  }
</style>
