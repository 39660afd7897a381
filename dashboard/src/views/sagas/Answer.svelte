<!-- @component The answer of a saga, or the result of a step. -->
<script lang="ts">
  import { t } from '../../lib';
  import { Json, Text } from '../../ui';
  import { outcomeOf, type SagaRun } from './run';

  let {
    answer,
    code,
  }: { answer: NonNullable<SagaRun['answer']>; code?: string | null | undefined } = $props();
</script>

<div class="stack part">
  <h3 class="row">
    {t(`sagas.outcome.${outcomeOf(answer)}`)}{#if code}<span class="bad">
        <Text value={code} mono />
      </span>{/if}
  </h3>
  {#if 'fault' in answer}
    <p class="well"><Text value={answer.fault} /></p>
  {:else}
    <Json value={'reply' in answer ? answer.reply : answer.rejection} />
  {/if}
</div>
