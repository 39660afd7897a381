<script lang="ts">
  import { session } from '../lib';
  import { followAddress } from '../lib/route.svelte';
  import Interrupted from './Interrupted.svelte';
  import Login from './Login.svelte';
  import Shell from './Shell.svelte';

  followAddress(session.begin);

  $effect(() => {
    if (!session.pass) return;
    void session.refresh();
    const timer = setInterval(() => document.hidden || session.refresh(), 10_000);
    return () => clearInterval(timer);
  });
</script>

{#if session.who}
  {#key session.pass}<Shell who={session.who} />{/key}
{:else if !session.pass || session.problem}
  <Login />
{/if}
<Interrupted />
