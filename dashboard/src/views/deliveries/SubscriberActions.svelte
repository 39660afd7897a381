<script lang="ts">
  import { change, path, route, session, t } from '../../lib';
  import { base } from '../../lib/client';
  import { linksElsewhere } from '../../lib/elsewhere';
  import { Action, Button } from '../../ui';

  interface Props {
    name: string;
    state: string;
    /** Only this node can resume it. */
    pausedOn: string | undefined;
    ondone: () => void;
  }

  let { name, state, pausedOn, ondone }: Props = $props();
  const { who } = $derived(session);
  const there = $derived(
    who &&
      linksElsewhere(who, base(), route, who.isLocal ? undefined : session.pass).find(
        (it) => it.name === pausedOn,
      ),
  );
  const post = (verb: string) => [() => change('POST', path`/cluster/subscribers/${name}/${verb}`)];
</script>

{#if pausedOn === session.node}
  <Action
    label={t('deliveries.skip')}
    title={t('deliveries.skip.title', { name })}
    args={['subscribers', 'skip']}
    operands={[name]}
    jobs={() => post('skip')}
    typed={1}
    danger
    {ondone}
  >
    {t('deliveries.skip.effect')}
  </Action>
  <Action
    label={t('deliveries.resume')}
    title={t('deliveries.resume.title', { name })}
    args={['subscribers', 'resume']}
    operands={[name]}
    jobs={() => post('resume')}
    primary
    {ondone}
  >
    {t('deliveries.resume.effect')}
  </Action>
{:else if there}
  <Button icon="call" href={there.url}>{t('shell.gone.open', { node: there.name })}</Button>
{:else if state === 'ownerless'}
  <Action
    label={t('deliveries.remove')}
    title={t('deliveries.remove.title', { name })}
    args={['subscribers', 'remove']}
    operands={[name]}
  >
    {t('deliveries.removeSubscriber.effect')}
  </Action>
{/if}
