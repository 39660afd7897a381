<!-- @component Pauses, resumes or runs a schedule, a subscriber or sends. -->
<script lang="ts">
  import type { Snippet } from 'svelte';
  import { change, path, t } from '../../lib';
  import { Action } from '../../ui';
  import type { Kind } from './pauses';

  interface Props {
    verb: 'pause' | 'resume' | 'run';
    kind: Kind;
    name: string;
    /** That of a send, so that the request runs no other one. */
    version?: number;
    ondone: () => unknown;
    onclose?: () => void;
    children?: Snippet;
  }

  let { verb, kind, name, version, ondone, onclose, children }: Props = $props();
  let reason = $state('');
  const request = () =>
    verb === 'run'
      ? change('POST', path`/cluster/run/${kind}/-`, { name, version })
      : change(
          verb === 'pause' ? 'POST' : 'DELETE',
          path`/cluster/pauses/${kind}/${name}`,
          reason ? { reason } : {},
        );
</script>

<Action
  label={t(`deliveries.${verb}`)}
  title={t(`deliveries.${verb}.title`, { name })}
  args={[`${kind}s`, verb, ...(reason ? [`--reason=${reason}`] : [])]}
  operands={[name]}
  jobs={() => [request]}
  primary={verb === 'resume'}
  {ondone}
  onclose={() => {
    reason = '';
    onclose?.();
  }}
>
  <div class="stack">
    {t(`deliveries.${verb}.${kind}`)}
    {@render children?.()}
    {#if verb === 'pause'}
      <label class="row wrap">
        {t('deliveries.reason')}<input maxlength="500" bind:value={reason} />
      </label>
    {/if}
  </div>
</Action>
