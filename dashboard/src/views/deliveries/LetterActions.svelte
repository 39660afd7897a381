<script lang="ts">
  import { t } from '../../lib';
  import { repair } from '../../lib/repair';
  import { Action } from '../../ui';
  import type { Letter } from './groups';

  interface Props {
    source: string;
    letters: Letter[];
    isGroup?: boolean;
    ondone: () => void;
  }

  let { source, letters, isGroup, ondone }: Props = $props();
  const count = $derived(letters.length);
  const isRunning = $derived(letters.every((letter) => letter.running));
  const texts = $derived(letters[0]?.kind === 'send' ? 'Sends' : 'Letters');
  // With its version, a request cannot change a letter that was retried or replaced since.
  const seen = $derived(letters.map(({ id, version }) => `${id}@${version}`));
  const jobs = (method: 'POST' | 'DELETE', end = '') =>
    letters.map(({ id, version }) => () => {
      return repair(method, `/cluster/letters/-${end}`, { id, version });
    });
</script>

<Action
  label={t('deliveries.discard', { count })}
  title={t('deliveries.discardLetters', { count, source })}
  args={['letters', 'discard', ...(isRunning ? ['--force'] : [])]}
  operands={isRunning ? letters.flatMap((letter) => letter.id ?? []) : seen}
  jobs={isRunning ? undefined : () => jobs('DELETE')}
  typed={count}
  errors={() => letters.map((letter) => letter.error)}
  danger
  {ondone}
>
  {t(isRunning ? 'deliveries.discardRunning' : `deliveries.discard${texts}.effect`, { count })}
</Action>
<Action
  label={t('deliveries.retry', { count })}
  title={t('deliveries.retryLetters', { count, source })}
  args={['letters', 'retry']}
  operands={seen}
  jobs={() => jobs('POST', '/retry')}
  primary={isGroup}
  {ondone}
>
  {t(`deliveries.retry${texts}.effect`, { count })}
</Action>
