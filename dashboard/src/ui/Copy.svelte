<script lang="ts">
  import { copy, t } from '../lib';
  import Button from './Button.svelte';

  let { text }: { text: string | (() => string) } = $props();
  let result = $state<'copied' | 'notCopied'>();

  async function onclick() {
    result = (await copy(typeof text === 'string' ? text : text())) ? 'copied' : 'notCopied';
    setTimeout(() => (result = undefined), 1500);
  }
</script>

<Button
  quiet
  icon={result ? (result === 'copied' ? 'check' : 'cross') : 'copy'}
  label={t(`ui.${result ?? 'copy'}`)}
  {onclick}
/>
