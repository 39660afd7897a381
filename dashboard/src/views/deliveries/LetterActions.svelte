<script lang="ts">
  import { change, path, t } from '../../lib';
  import { Action } from '../../ui';
  import type { Letter } from './groups';

  interface Props {
    subscriber: string;
    letters: Letter[];
    /** The cause that selects exactly these letters. */
    cause?: string;
    isGroup?: boolean;
    ondone: () => void;
  }

  let { subscriber, letters, cause, isGroup, ondone }: Props = $props();
  const count = $derived(letters.length);
  const events = $derived(letters.map((it) => it.event));
  const pathOf = (event: string) => path`/cluster/subscribers/${subscriber}/dead-letters/${event}`;
</script>

<Action
  label={t('deliveries.discard', { count })}
  title={t('deliveries.discardLetters', { count, subscriber })}
  args={['letters', subscriber, 'discard', ...events]}
  jobs={() => events.map((event) => () => change('DELETE', pathOf(event)))}
  typed={count}
  danger
  {ondone}
>
  {t('deliveries.discardLetters.effect', { count })}
</Action>
<Action
  label={t('deliveries.retry', { count })}
  title={t('deliveries.retryLetters', { count, subscriber })}
  args={['letters', subscriber, 'retry', ...(cause ? [`--cause=${cause}`] : events)]}
  jobs={() => events.map((event) => () => change('POST', `${pathOf(event)}/retry`))}
  primary={isGroup}
  {ondone}
>
  {t('deliveries.retryLetters.effect', { count })}
</Action>
