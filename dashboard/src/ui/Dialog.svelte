<script lang="ts">
  import type { Snippet } from 'svelte';
  import { t } from '../lib';
  import Button from './Button.svelte';

  interface Props {
    title: string;
    open: boolean;
    wide?: boolean;
    actions?: Snippet;
    onclose?: () => void;
    children: Snippet;
  }

  let { title, open = $bindable(), wide, actions, onclose, children }: Props = $props();
  const id = $props.id();
  let dialog = $state<HTMLDialogElement>();

  function show(element: HTMLDialogElement) {
    const opener = document.activeElement;
    element.showModal();
    // The browser restores the focus only if the dialog is closed before it is removed.
    return () => void (opener instanceof HTMLElement && opener.focus());
  }

  function closed() {
    open = false;
    onclose?.();
  }
</script>

{#if open}
  <dialog bind:this={dialog} class={{ wide }} aria-labelledby={id} onclose={closed} {@attach show}>
    <h2 {id}>{title}</h2>
    <div class="stack">{@render children()}</div>
    <div class="row wrap actions">
      <Button onclick={() => dialog?.close()}>{t('ui.close')}</Button>
      {@render actions?.()}
    </div>
  </dialog>
{/if}

<style>
  dialog {
    width: 560px;
    margin: 14vh auto auto;
    max-height: 80vh;
    padding: 0;
    border: 1px solid var(--line);
    border-radius: 12px;
    background: var(--panel);
    box-shadow: 0 16px 48px #0000003d;
    color: var(--text);
    font: 13px/1.45 var(--sans);
    text-align: left;
    white-space: normal;
  }
  dialog[open] {
    display: flex;
    flex-direction: column;
  }
  .wide {
    width: 860px;
  }
  dialog::backdrop {
    background: #0a0b0f73;
  }
  h2 {
    padding: 18px 20px 0;
    font-size: 15px;
    overflow-wrap: anywhere;
  }
  /* Only the middle scrolls, so the question and the buttons stay in sight. */
  .stack {
    min-height: 0;
    overflow-y: auto;
    gap: 12px;
    padding: 10px 20px 20px;
  }
  .actions {
    justify-content: end;
    padding: 12px 20px;
    border-top: 1px solid var(--line);
    background: var(--sunk);
  }
  @media (width < 600px) {
    dialog {
      max-height: calc(100dvh - 32px);
      margin-top: 16px;
    }
  }
</style>
