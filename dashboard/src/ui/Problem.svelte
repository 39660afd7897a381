<!-- @component Says why a request failed. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { hasText, t, type Problem } from '../lib';
  import Notice from './Notice.svelte';
  import Text from './Text.svelte';

  let { problem, actions }: { problem: Problem; actions?: Snippet } = $props();
  const key = $derived(`ui.problem.${problem.unknown ? 'unknown' : problem.code}`);
</script>

<Notice tone={problem.unknown ? 'warn' : 'bad'} {actions}>
  <b>{hasText(key) ? t(key) : t('ui.problem', { code: problem.code })}</b>
  <p class="dim small"><Text value={problem.detail} /></p>
</Notice>
