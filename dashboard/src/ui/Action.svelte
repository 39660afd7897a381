<!-- @component A button for operators. Its dialog explains a change, shows its command line and runs it. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { Problem, session, t } from '../lib';
  import { runJobs, type Job, type Progress } from '../lib/jobs';
  import { freeze } from '../lib/resource.svelte';
  import Button from './Button.svelte';
  import CommandLine from './CommandLine.svelte';
  import Dialog from './Dialog.svelte';
  import type { IconName } from './icons';
  import Outcome from './Outcome.svelte';

  interface Props {
    /** The verb on the buttons. */
    label: string;
    title: string;
    /** The command line that does the same. */
    args: string[];
    operands?: string[];
    /** The requests. Without them, only the command line can make this change. */
    jobs?: () => Job[] | Promise<Job[]>;
    /** The number that the operator must type, for a change that cannot be undone. */
    typed?: number;
    icon?: IconName;
    primary?: boolean;
    danger?: boolean;
    disabled?: boolean;
    /** Called when the dialog closes after a run. */
    ondone?: () => unknown;
    children?: Snippet;
  }

  let {
    label,
    title,
    args,
    operands,
    jobs,
    typed,
    icon,
    primary,
    danger,
    disabled,
    ondone,
    children,
  }: Props = $props();
  let open = $state(false);
  let answer = $state('');
  let progress = $state<Progress>();
  let running = $state(false);
  const isConfirmed = $derived(
    typed === undefined || answer.replace(/[\s,.]/g, '') === String(typed),
  );

  // The operator confirms what was on the screen, and the result outlasts the row that it removes.
  $effect(() => (open ? freeze() : undefined));

  async function run() {
    if (!jobs || !isConfirmed || progress) return;
    progress = { total: 0, done: 0, problems: [] };
    const own = progress;
    running = true;
    try {
      await runJobs(await jobs(), own, () => progress !== own);
    } catch (error) {
      own.problems.push(Problem.from(error));
    }
    if (progress !== own) return;
    running = false;
    if (own.total === 1 && own.done === 1) close();
  }

  function close() {
    const hasRun = progress !== undefined;
    [open, answer, progress, running] = [false, '', undefined, false];
    if (hasRun) ondone?.();
  }
</script>

{#if session.may('operator')}
  <Button {icon} {primary} {disabled} aria-haspopup="dialog" onclick={() => (open = true)}>
    {label}
  </Button>
  <Dialog {title} bind:open onclose={close}>
    {#if children}<div>{@render children()}</div>{/if}
    <div>
      <p class="dim small">{t(jobs ? 'ui.sameInTerminal' : 'ui.onlyInTerminal')}</p>
      <CommandLine {args} {operands} />
    </div>
    {#if progress}
      <Outcome {progress} {running} />
    {:else if jobs && typed !== undefined}
      <label class="row">
        {t('ui.typeCount', { count: typed })}
        <!-- svelte-ignore a11y_autofocus (a dialog moves the focus anyway) -->
        <input
          autofocus
          size="6"
          inputmode="numeric"
          autocomplete="off"
          bind:value={answer}
          onkeydown={(event) => event.key === 'Enter' && run()}
        />
      </label>
    {/if}
    {#snippet actions()}
      {#if jobs && !progress}<Button primary {danger} disabled={!isConfirmed} onclick={run}>
          {label}
        </Button>{/if}
    {/snippet}
  </Dialog>
{/if}

<style>
  p {
    margin-bottom: 4px;
  }
</style>
