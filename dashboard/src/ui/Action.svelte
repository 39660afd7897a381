<!-- @component A button for operators. Its dialog explains a change, shows its command line and runs it. -->
<script lang="ts">
  import { onDestroy, type Snippet } from 'svelte';
  import { Problem, session, t } from '../lib';
  import type { Job } from '../lib/jobs';
  import { freeze } from '../lib/resource.svelte';
  import { Run } from '../lib/runs.svelte';
  import Button from './Button.svelte';
  import CommandLine from './CommandLine.svelte';
  import Dialog from './Dialog.svelte';
  import Errors from './Errors.svelte';
  import type { IconName } from './icons';
  import Outcome from './Outcome.svelte';
  import ProblemNotice from './Problem.svelte';

  type Texts = (string | null | undefined)[];

  interface Props {
    /** The verb on the buttons. */
    label: string;
    title: string;
    /** The command line that does exactly the same, if there is one. */
    args?: string[];
    operands?: string[];
    /** The requests. Without them, only the command line can make this change. */
    jobs?: () => Job[] | Promise<Job[]>;
    /** The number that the operator must type, for a change that cannot be undone. */
    typed?: number;
    /** The error of each item that `jobs` changes. Nothing can be confirmed before they are shown. */
    errors?: () => Texts | Promise<Texts>;
    icon?: IconName;
    primary?: boolean;
    danger?: boolean;
    disabled?: boolean;
    /** Called when the dialog closes after a run. */
    ondone?: () => unknown;
    /** Called however the dialog closes. */
    onclose?: () => void;
    /** What follows a single change that was recorded. It gets what closes the dialog, which otherwise closes at once. */
    sequel?: Snippet<[() => void]>;
    children?: Snippet;
  }

  let {
    label,
    title,
    args,
    operands,
    jobs,
    typed,
    errors,
    icon,
    primary,
    danger,
    disabled,
    ondone,
    onclose,
    sequel,
    children,
  }: Props = $props();
  let open = $state(false);
  let answer = $state('');
  let shown = $state<Run>();
  /** The last run, which is stopped however the dialog goes. */
  let started: Run | undefined;
  let listed = $state.raw<Texts | Problem>();
  const isConfirmed = $derived(
    (!errors || Array.isArray(listed)) &&
      (typed === undefined || answer.replace(/[\s,.]/g, '') === String(typed)),
  );
  const isOneDone = $derived(
    shown?.isRunning === false && shown.progress.total === 1 && shown.progress.done === 1,
  );
  let isMounted = true;

  onDestroy(() => (isMounted = false));

  // The operator confirms what was on the screen, and the result outlasts the row that it removes.
  $effect(() => {
    if (!open) return;
    const thaw = freeze();
    // Another address may give this component another subject.
    addEventListener('hashchange', close);
    return () => {
      thaw();
      removeEventListener('hashchange', close);
      started?.stop();
    };
  });

  $effect(() => {
    if (!open || !errors) return;
    let isCurrent = true;
    void Promise.resolve(errors())
      .catch(Problem.from)
      .then((it) => isCurrent && (listed = it));
    return () => {
      isCurrent = false;
      listed = undefined;
    };
  });

  async function run() {
    if (!jobs || !isConfirmed || shown) return;
    const own = (shown = started = new Run(title));
    await own.start(jobs);
    if (!isMounted) return;
    if (shown !== own) ondone?.();
    else if (isOneDone && !sequel) close();
  }

  function close() {
    const hasEnded = shown?.isRunning === false;
    [open, answer, shown] = [false, '', undefined];
    onclose?.();
    if (hasEnded) ondone?.();
  }
</script>

{#if session.may('operator')}
  <Button {icon} {primary} {disabled} aria-haspopup="dialog" onclick={() => (open = true)}>
    {label}
  </Button>
  <Dialog {title} bind:open onclose={close}>
    {#if children}<div>{@render children()}</div>{/if}
    {#if listed instanceof Problem}<ProblemNotice problem={listed} />
    {:else if listed?.some(Boolean)}<Errors texts={listed} />
    {:else if errors && !listed}<p class="dim" role="status">{t('ui.loading')}</p>{/if}
    {#if args}<div>
        <p class="dim small">{t(jobs ? 'ui.sameInTerminal' : 'ui.onlyInTerminal')}</p>
        <CommandLine {args} {operands} />
      </div>{/if}
    {#if isOneDone && sequel}
      {@render sequel(close)}
    {:else if shown}
      <Outcome progress={shown.progress} running={shown.isRunning} />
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
      {#if jobs && !shown}<Button primary {danger} disabled={!isConfirmed} onclick={run}>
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
