<!-- @component A command of the program, quoted for the shell. -->
<script lang="ts">
  import { commandLine, session, t } from '../lib';
  import { base } from '../lib/client';
  import { addressed, ownEndpoint } from '../lib/quote';
  import Copy from './Copy.svelte';

  interface Props {
    /** The subcommand and its options. Write an option with data as `--name=value`. */
    args: string[];
    /** Positional data, such as keys. */
    operands?: string[];
    /** False if `args` begins with another program. */
    program?: boolean;
  }

  /** The most operands that are shown. The copy has all. */
  const SHOWN = 5;

  let { args, operands = [], program = true }: Props = $props();
  // A node in the router of its program does not know its address.
  const endpoint = $derived(
    ownEndpoint(session.who, location.hostname) ?? base().href.replace(/\/$/, ''),
  );
  const words = $derived(program ? [session.program, ...addressed(args, endpoint)] : args);
  const line = $derived(commandLine(words, operands));
  const hidden = $derived(Math.max(0, operands.length - SHOWN));
  const shown = $derived(hidden ? `${commandLine(words, operands.slice(0, SHOWN))} …` : line);
</script>

<div class="well row">
  <code>{shown}</code><Copy text={line} />
</div>
{#if hidden}<p class="dim small">{t('ui.moreOperands', { count: hidden })}</p>{/if}

<style>
  div {
    padding: 2px 2px 2px 12px;
    color: var(--text);
    text-align: left;
  }
  code {
    flex: 1;
    min-width: 0;
    padding: 4px 0;
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
  code::before {
    content: '$ ' / '';
    color: var(--dim);
  }
</style>
