<script lang="ts">
  import { cluster, href, Problem as Failure, route, session, t, type Schemas } from '../lib';
  import { Button, Empty, Page, Problem } from '../ui';
  import Banners from './Banners.svelte';
  import Navigation from './Navigation.svelte';
  import { HOME, viewOf } from './views';

  let { who }: { who: Schemas['CatgaWhoAmI'] } = $props();
  const name = $derived(route.path[0] || HOME);
  const view = $derived(viewOf(name));
  let main = $state<HTMLElement>();

  cluster.follow();

  // A link that opens another view disappears with its own, and would leave the focus nowhere.
  $effect(() => {
    void route.path;
    if (document.activeElement === document.body) main?.focus();
  });
</script>

{#snippet instead(title: string, hint: string)}
  <Page crumbs={[{ label: title }]}>
    <h1 class="sr-only">{title}</h1>
    <Empty icon={view ? 'lock' : 'search'} {title}>
      <p>{hint}</p>
      <a class="link" href={href([HOME])}>{t('shell.home')}</a>
    </Empty>
  </Page>
{/snippet}

<div class="shell">
  <Navigation {who} current={name} onskip={() => main?.focus()} />
  <main bind:this={main} tabindex="-1">
    <Banners {who} />
    {#key name}
      <svelte:boundary onerror={(error) => console.error(error)}>
        {#if !view}
          {@render instead(t('shell.noView'), t('shell.noView.hint'))}
        {:else if !session.may(view.role ?? 'viewer')}
          {@render instead(t('shell.needsRole'), t('shell.needsRole.hint', { role: view.role }))}
        {:else}
          <view.component />
        {/if}
        {#snippet failed(error, reset)}
          <Page crumbs={[{ label: t('shell.failed') }]}>
            <h1>{t('shell.failed')}</h1>
            <Problem problem={Failure.from(error)}>
              {#snippet actions()}<Button onclick={reset}>{t('ui.again')}</Button>{/snippet}
            </Problem>
          </Page>
        {/snippet}
      </svelte:boundary>
    {/key}
  </main>
</div>

<style>
  .shell {
    display: grid;
    grid-template: minmax(0, 1fr) / 208px minmax(0, 1fr);
    height: 100dvh;
  }
  main {
    display: flex;
    flex-direction: column;
    margin: 8px 8px 8px 0;
    border: 1px solid var(--line);
    border-radius: 11px;
    background: var(--panel);
    box-shadow: var(--shadow);
    overflow: clip;
  }
  @media (width < 1000px) {
    .shell {
      grid-template: auto minmax(0, 1fr) / minmax(0, 1fr);
    }
    main {
      margin: 0 6px 6px;
    }
  }
</style>
