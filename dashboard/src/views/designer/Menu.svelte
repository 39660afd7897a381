<!-- @component The palette beside a place, for a click or the keyboard. -->
<script lang="ts">
  import { t } from '../../lib';
  import type { Editor } from './editor.svelte';
  import Palette from './Palette.svelte';

  let { editor }: { editor: Editor } = $props();

  function show(menu: HTMLElement, button: HTMLElement) {
    const { right, top } = button.getBoundingClientRect();
    menu.showPopover();
    menu.style.left = `${Math.max(8, Math.min(right + 8, innerWidth - menu.offsetWidth - 8))}px`;
    menu.style.top = `${Math.max(8, Math.min(top - 40, innerHeight - menu.offsetHeight - 8))}px`;
    menu.querySelector('button')?.focus();
  }

  function onkeydown(event: KeyboardEvent & { currentTarget: HTMLElement }) {
    if (event.key === 'Escape') editor.menu?.button.focus();
    const by = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!by) return;
    event.preventDefault();
    const buttons = [...event.currentTarget.querySelectorAll('button')];
    const index = buttons.findIndex((button) => button === document.activeElement);
    buttons.at((index + by) % buttons.length)?.focus();
  }
</script>

{#if editor.menu}
  {const { place, button } = $derived(editor.menu)}
  <div
    popover="auto"
    role="dialog"
    tabindex="-1"
    aria-label={t('designer.addPart')}
    {onkeydown}
    onbeforetoggle={({ newState }) => newState === 'closed' && (editor.menu = undefined)}
    {@attach (menu) => show(menu, button)}
  >
    <Palette onpick={(kind) => editor.put(kind, place)} />
  </div>
{/if}

<style>
  div:popover-open {
    display: grid;
    grid-template-columns: 156px 140px;
    inset: auto;
    padding: 0 6px 8px;
    border: 1px solid var(--line);
    border-radius: 10px;
    background: var(--panel);
    box-shadow: 0 10px 32px #00000030;
    color: var(--text);
  }
</style>
