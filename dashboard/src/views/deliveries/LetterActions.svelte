<script lang="ts">
  import { path, t } from '../../lib';
  import { repair } from '../../lib/repair';
  import { Action } from '../../ui';
  import type { Letter } from './groups';

  interface Props {
    subscriber: string;
    letters: Letter[];
    isGroup?: boolean;
    ondone: () => void;
  }

  let { subscriber, letters, isGroup, ondone }: Props = $props();
  const count = $derived(letters.length);
  const isRunning = $derived(letters.every((it) => it.running));
  // With its attempts, a request cannot change a letter that was retried since.
  const seen = $derived(letters.map(({ event, attempts }) => `${event}@${attempts}`));
  const jobs = (method: 'POST' | 'DELETE', end = '') =>
    letters.map(({ event, attempts }) => () => {
      const letter = path`/cluster/subscribers/${subscriber}/dead-letters/${event}`;
      return repair(method, letter + end, { attempts });
    });
</script>

<Action
  label={t('deliveries.discard', { count })}
  title={t('deliveries.discardLetters', { count, subscriber })}
  args={['letters', subscriber, 'discard', ...(isRunning ? ['--force'] : [])]}
  operands={isRunning ? letters.map((it) => it.event) : seen}
  jobs={isRunning ? undefined : () => jobs('DELETE')}
  typed={count}
  errors={() => letters.map((it) => it.error)}
  danger
  {ondone}
>
  {t(isRunning ? 'deliveries.discardRunning' : 'deliveries.discardLetters.effect', { count })}
</Action>
<Action
  label={t('deliveries.retry', { count })}
  title={t('deliveries.retryLetters', { count, subscriber })}
  args={['letters', subscriber, 'retry']}
  operands={seen}
  jobs={() => jobs('POST', '/retry')}
  primary={isGroup}
  {ondone}
>
  {t('deliveries.retryLetters.effect', { count })}
</Action>
