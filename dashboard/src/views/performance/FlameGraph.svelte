<!-- @component Time by kind, name and state, from the top down. A click widens a kind or a name. -->
<script lang="ts">
  import { format, href, route, t, tOr, visible } from '../../lib';
  import type { Flame } from './flame';

  /** A smaller share would be thinner than a line. */
  const SHARE_MIN = 0.002;

  let { root }: { root: Flame } = $props();

  function shown({ path, children }: Flame): Flame[] {
    const wanted = [route.query.kind, route.query.name][path.length];
    const chosen = children.find((it) => it.path.at(-1) === wanted);
    return chosen ? [chosen] : children;
  }

  function labelOf({ path: [kind, name, state] }: Flame): string {
    if (state) return t(state === 'busy' ? 'performance.busy' : 'performance.waiting');
    if (name !== undefined) return visible(name);
    return kind ? tOr(`catalog.kind.${kind}`, {}, kind) : t('performance.allCode');
  }
</script>

{#snippet draw(flame: Flame, share: number, width: number)}
  {const [kind, name, state] = $derived(flame.path)}
  {const [label, time] = $derived([labelOf(flame), format.duration(flame.ms)])}
  {const title = $derived(
    t('performance.flame', { label, time, share: format.percent(flame.ms / root.ms) }),
  )}
  {const children = $derived(shown(flame))}
  <div class="flame" style:width="{100 * share}%">
    {#if state}
      <div class={['cell', state === 'busy' ? 'busy' : 'idle']} {title}><b>{label}</b>{time}</div>
    {:else}
      <a
        class={['cell', { named: name !== undefined }]}
        {title}
        href={href(['performance'], { ...route.query, kind, name })}
      >
        <b translate={name === undefined ? undefined : 'no'}>{label}</b>{time}
      </a>
    {/if}
    <div class="below">
      {#each children as child (child.path.at(-1))}
        {const part = $derived(children.length === 1 ? 1 : child.ms / flame.ms)}
        {#if part * width >= SHARE_MIN}{@render draw(child, part, part * width)}{/if}
      {/each}
    </div>
  </div>
{/snippet}

<figure aria-label={t('performance.flameGraph')}>
  {@render draw(root, 1, 1)}
  <figcaption class="dim small">{t('performance.flame.caption')}</figcaption>
</figure>

<style>
  figure {
    padding: 14px 13px 12px 14px;
    border-bottom: 1px solid var(--line);
  }
  figcaption {
    margin-top: 8px;
  }
  .flame {
    min-width: 0;
  }
  .below {
    display: flex;
  }
  .cell {
    display: block;
    height: 26px;
    margin: 0 1px 2px 0;
    border-radius: 4px;
    background: var(--soft);
    overflow: hidden;
    font-size: 12px;
    line-height: 26px;
    text-overflow: ellipsis;
    white-space: nowrap;
    outline-offset: -2px;
  }
  b {
    margin: 0 8px;
    font-weight: 560;
  }
  a:hover {
    text-decoration: none;
    filter: brightness(0.96);
  }
  .named {
    background: color-mix(in srgb, var(--accent-bar) 28%, var(--panel));
  }
  .busy {
    background: color-mix(in srgb, var(--warn-bar) 50%, var(--panel));
  }
  .idle {
    background: var(--sunk);
    box-shadow: inset 0 0 0 1px var(--line);
    color: var(--dim);
  }
</style>
