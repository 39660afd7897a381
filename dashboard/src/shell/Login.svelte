<!-- @component Says how to get a pass. The address keeps the view, which opens after the login. -->
<script lang="ts">
  import { hasText, session, t } from '../lib';
  import { parseFragment } from '../lib/fragment';
  import { Button, CommandLine, Notice, Problem, T, Text } from '../ui';
  import Logo from './Logo.svelte';

  let link = $state('');
  let isNoLink = $state(false);
  const reason = $derived(`shell.login.${session.problem?.code}`);

  function submit(event: SubmitEvent) {
    event.preventDefault();
    // Only a link is taken, so a pasted admin token is neither stored nor sent.
    const { pass } = parseFragment(link.trim().replace(/^[^#]*/, '')).query;
    [link, isNoLink] = ['', !pass];
    if (pass) session.begin(pass);
  }

  $effect(() => {
    document.title = t('shell.login.title');
  });
</script>

<main class="dotted">
  <div class="box stack">
    <Logo />
    <h1>{t('shell.login.title')}</h1>
    {#if session.logout}
      {const { state, left } = $derived(session.logout)}
      {const problem = $derived(left[0]?.problem)}
      <Notice tone={state === 'done' ? 'good' : problem ? 'bad' : 'warn'}>
        {t(`shell.logOut.${state}`)}
        {#if problem}<p class="dim small"><Text value={problem.detail} /></p>{/if}
      </Notice>
      {#each left as it (it)}
        <CommandLine args={['passes', 'revoke', it.id ?? 'ID']} />
        {#if !it.id}<p class="dim small">{t('shell.logOut.whichId')}</p>{/if}
      {/each}
    {/if}
    {#if !session.pass && hasText(reason)}
      <Notice tone="warn">{t(reason)}</Notice>
    {:else if session.problem}
      <Problem problem={session.problem} />
    {/if}
    <p><T key="shell.login.how" /></p>
    <CommandLine args={['dashboard']} />
    <form onsubmit={submit}>
      <label for="link" class="dim small">{t('shell.login.paste')}</label>
      <div class="row">
        <input id="link" autocomplete="off" spellcheck="false" bind:value={link} />
        <Button primary type="submit">{t('shell.login.open')}</Button>
      </div>
    </form>
    {#if isNoLink}<Notice tone="warn">{t('shell.login.noLink')}</Notice>{/if}
    {#if !session.pass}
      <div class="row other">
        <span class="dim small">{t('shell.login.proxy')}</span>
        <Button class="end" icon="user" onclick={session.signOn}>{t('shell.login.signOn')}</Button>
      </div>
    {/if}
  </div>
</main>

<style>
  main {
    display: grid;
    place-items: center;
    min-height: 100dvh;
    padding: 20px;
  }
  .box {
    gap: 12px;
    width: min(100%, 480px);
    padding: 28px;
    border: 1px solid var(--line);
    border-radius: 14px;
    background: var(--panel);
    box-shadow: 0 8px 32px #00000012;
  }
  form {
    display: grid;
    gap: 4px;
  }
  input {
    flex: 1;
  }
  .other {
    margin-top: 6px;
    padding-top: 16px;
    border-top: 1px solid var(--line);
  }
</style>
