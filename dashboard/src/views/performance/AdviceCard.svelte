<script lang="ts">
  import { href, t, type Resource } from '../../lib';
  import { Button, Card, CommandLine, Loaded, Tile } from '../../ui';
  import type { IconName } from '../../ui/icons';
  import { describeAdvice, type Advice, type AdviceList } from './advice';

  let { advice }: { advice: Resource<AdviceList> } = $props();

  const ICONS: Record<string, IconName> = {
    'slow-disk': 'disk',
    'slow-network': 'nodes',
    'hot-stream': 'list',
    'blocking-code': 'lock',
    'growing-lag': 'inbox',
  };

  /** The view that shows the subject of an advice. */
  function subjectOf({ code, parameters: { name, category, node } }: Advice) {
    if (typeof node === 'string')
      return { href: href(['cluster'], { node }), label: t('performance.openNode') };
    if (code === 'growing-lag')
      return { href: href(['deliveries']), label: t('performance.openDeliveries') };
    if (code === 'hot-stream' && typeof name === 'string' && category != null) {
      return { href: href(['history'], { stream: name }), label: t('performance.openStream') };
    }
  }
</script>

<Loaded of={advice}>
  {#snippet children(data)}
    {#if data.advice.length}
      <Card>
        <ul aria-label={t('performance.adviceList')}>
          {#each data.advice as item, index (index)}
            {const { title, detail } = $derived(describeAdvice(item))}
            {const subject = $derived(subjectOf(item))}
            <li>
              <Tile tone="warn" icon={ICONS[item.code] ?? 'gauge'} />
              <div class="text">
                <b>{title}</b>
                <p class="dim small">{detail}</p>
                {#if item.code === 'slow-disk'}<div class="command">
                    <CommandLine args={['doctor']} />
                  </div>{/if}
              </div>
              {#if subject}<Button href={subject.href}>{subject.label}</Button>{/if}
            </li>
          {/each}
        </ul>
      </Card>
    {/if}
  {/snippet}
</Loaded>

<style>
  ul {
    padding: 0;
  }
  li {
    display: flex;
    align-items: center;
    gap: 12px;
    padding: 11px 14px;
  }
  li + li {
    border-top: 1px solid var(--soft);
  }
  .text {
    flex: 1;
    min-width: 0;
    overflow-wrap: anywhere;
  }
  .command {
    max-width: 360px;
    margin-top: 6px;
  }
</style>
