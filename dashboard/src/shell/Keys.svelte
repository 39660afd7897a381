<!-- @component The shortcuts of the keyboard, and the dialog that lists them. -->
<script lang="ts">
  import { go, href, t, type View } from '../lib';
  import { Dialog } from '../ui';

  interface Props {
    open: boolean;
    entries: { name: string; key: string; view: View }[];
    search: HTMLInputElement | undefined;
  }

  let { open = $bindable(), entries, search }: Props = $props();
  let former = '';

  function onkeydown(event: KeyboardEvent) {
    const isTyping =
      event.target instanceof Element &&
      event.target.closest('input, textarea, select, dialog, [contenteditable]');
    if (isTyping || event.defaultPrevented || event.ctrlKey || event.metaKey || event.altKey)
      return;
    const entry = former === 'g' && entries.find(({ key }) => key === event.key);
    former = event.key;
    if (entry) go(href([entry.name]));
    else if (event.key === '/') search?.focus();
    else if (event.key === '?') open = true;
    else return;
    event.preventDefault();
  }
</script>

<svelte:window {onkeydown} />

<Dialog title={t('shell.keys')} bind:open>
  <dl>
    {#if search}<dt><kbd>/</kbd></dt>
      <dd>{t('shell.find')}</dd>{/if}
    {#each entries as { key, view } (key)}
      <dt><kbd>g</kbd> <kbd>{key}</kbd></dt>
      <dd>{t(view.title)}</dd>
    {/each}
    <dt><kbd>?</kbd></dt>
    <dd>{t('shell.keys')}</dd>
  </dl>
</Dialog>
