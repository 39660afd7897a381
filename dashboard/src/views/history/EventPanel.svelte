<!-- @component One event with its caller and its payload, and the state that it has led to. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { t } from '../../lib';
  import { Badge, Json, Text, Tile } from '../../ui';
  import { cursor, streamLink, type Recorded } from './events';
  import Facts from './Facts.svelte';
  import State from './State.svelte';

  interface Props {
    event: Recorded;
    link: (event: Recorded) => string;
    /** More terms of its description. */
    children?: Snippet;
  }

  let { event, link, children }: Props = $props();
</script>

<section class="stack">
  <div class="row">
    <Tile icon="event" tone="accent" />
    <h2><Text value={event.name} max={80} /></h2>
    <span class="end">
      <Badge tone="plain">{t('history.version', { version: event.version })}</Badge>
    </span>
  </div>
  <dl>
    <dt>{t('history.stream')}</dt>
    <dd>
      <a class="link" href={streamLink(event.stream, cursor(event))}>
        <Text value={event.stream} />
      </a>
    </dd>
    {@render children?.()}
    <Facts of={event} />
    {#if event.tags.length}<dt>{t('history.tags')}</dt>
      <dd><Text value={event.tags.join(' ')} mono /></dd>{/if}
  </dl>
  {#key cursor(event)}<Json value={event.data} />{/key}
</section>
{#if !event.stream.startsWith('catga.')}<State {event} {link} />{/if}

<style>
  section {
    gap: 12px;
  }
  h2 {
    font-size: 15px;
    overflow-wrap: anywhere;
  }
</style>
