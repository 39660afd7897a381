<!-- @component Streams, each with its last event. -->
<script lang="ts">
  import { clock, format, t, type Schemas } from '../../lib';
  import { Table, Text } from '../../ui';
  import { streamLink, treeLink } from './events';

  let { heads }: { heads: Schemas['CatgaStreamHead'][] } = $props();
</script>

<Table label={t('history.streams')}>
  <thead>
    <tr>
      <th>{t('history.stream')}</th>
      <th>{t('history.lastEvent')}</th>
      <th class="num">{t('history.versionColumn')}</th>
      <th class="num">{t('history.changed')}</th>
      <th><span class="sr-only">{t('history.causes')}</span></th>
    </tr>
  </thead>
  <tbody>
    {#each heads as { stream, event, version, at, position } (stream)}
      <tr>
        <th><a href={streamLink(stream)}><Text value={stream} max={60} /></a></th>
        <td><Text value={event} max={40} /></td>
        <td class="num">{format.number(version)}</td>
        <td class="num dim" title={format.time(at)}>{format.ago(at, clock.now)}</td>
        <td class="num"><a class="link" href={treeLink(position)}>{t('history.causes')}</a></td>
      </tr>
    {/each}
  </tbody>
</Table>
