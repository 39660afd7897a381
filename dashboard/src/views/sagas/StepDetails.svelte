<!-- @component What is recorded of one step, or of its compensation. -->
<script lang="ts">
  import { format, href, session, t } from '../../lib';
  import { Badge, Card, CommandLine, Icon, Json, Text } from '../../ui';
  import Answer from './Answer.svelte';
  import { sagaLink, terminal } from './links';
  import Reason from './Reason.svelte';
  import {
    compensationTone,
    KIND_ICONS,
    toneOf,
    type SagaRun,
    type Selected,
    type Step,
  } from './run';

  let {
    run,
    step,
    selected,
    live,
  }: { run: SagaRun; step: Step; selected: Selected; live: boolean } = $props();
  const isUndo = $derived(selected.compensation && step.compensation !== null);
  const own = $derived(
    isUndo
      ? {
          name: step.compensation,
          input: step.compensationInput,
          began: step.compensationBegan,
          ended: step.compensationEnded,
          failures: step.compensationFailures,
          callee: step.compensationCallee,
          code: step.compensationCode,
        }
      : { ...step, ended: step.ended ?? step.abandoned, code: undefined },
  );
  const tone = $derived(isUndo ? compensationTone(step) : toneOf(step));
  // Once the function has ended, the current error is that of the compensation.
  const isCurrent = $derived(isUndo === (run.answered != null));
  const error = $derived((isCurrent ? step.lastError : null) ?? own.failures?.lastError);
  const calleePage = $derived(
    own.callee &&
      Object.entries(session.who?.links ?? {}).find(
        ([name]) => name === own.callee?.application,
      )?.[1],
  );
</script>

<Card>
  <header class="row wrap">
    <span class={tone}><Icon name={isUndo ? 'undo' : KIND_ICONS[step.kind]} /></span>
    <h2><Text value={own.name} /></h2>
    <span class="dim">
      {isUndo
        ? t('sagas.compensates', { step: step.name })
        : t('sagas.stepNumber', {
            kind: t(`sagas.kind.${step.kind}`),
            number: String(selected.step),
          })}
    </span>
    <span class="row end">
      {#if live && !isUndo && step.position}<a
          class="link small"
          href={href(['debugger'], { position: step.position })}
        >
          {t('sagas.stepCauses')}
        </a>{/if}<Badge {tone}>
        {isUndo && step.compensationState
          ? t(`sagas.compensation.${step.compensationState}`)
          : t(`sagas.step.${step.state}`)}
      </Badge>
    </span>
  </header>
  <div class="parts">
    {#if own.input != null}
      <div class="stack part">
        <h3>{t('sagas.command')}</h3>
        <Json value={own.input} />
      </div>
    {:else if !isUndo && step.kind === 'command'}
      <div class="stack part">
        <h3>{t('sagas.command')}</h3>
        <p class="well dim">{t('sagas.noInput')}</p>
      </div>
    {/if}
    {#if !isUndo && step.result && step.kind !== 'timer'}<Answer
        answer={step.result}
        code={step.code}
      />{/if}
    {#if error}
      <div class="stack part">
        <h3 class="row wrap">
          {own.failures
            ? t('sagas.lastError', { count: own.failures.count })
            : t('sagas.reason')}{#if own.code}<span class="bad">
              <Text value={own.code} mono />
            </span>{/if}
        </h3>
        <p class="well"><Reason text={error} /></p>
      </div>
    {/if}
    <dl class="whole small">
      {#if own.began}<div>
          <dt>{t('sagas.began')}</dt>
          <dd>{format.time(own.began)}</dd>
        </div>{/if}
      {#if own.ended}<div>
          <dt>{t('sagas.ended')}</dt>
          <dd>{format.time(own.ended)}</dd>
        </div>{/if}
      {#if !own.ended && own.failures?.retried && run.blocked == null}<div>
          <dt>{t('sagas.nextAttempt')}</dt>
          <dd>{format.time(own.failures.retried)}</dd>
        </div>{/if}
      {#if !isUndo && step.due}<div>
          <dt>{t('sagas.due')}</dt>
          <dd>{format.time(step.due)}</dd>
        </div>{/if}
      {#if !isUndo && step.kind === 'event' && step.target}
        <div>
          <dt>{t('sagas.stream')}</dt>
          <dd>
            {#if live}<a class="link" href={href(['history'], { stream: step.target })}>
                <Text value={step.target} />
              </a>{:else}<Text value={step.target} />{/if}
          </dd>
        </div>
      {/if}
      {#if !isUndo && step.child}
        <div>
          <dt>{t('sagas.child')}</dt>
          <dd>
            {#if live}<a class="link" href={sagaLink(step.child)}>
                <Text value={step.child.key} />
              </a>{:else}<Text value={step.child.key} />{/if}
          </dd>
        </div>
      {/if}
      {#if own.callee}
        {const { application, position } = $derived(own.callee)}
        <div>
          <dt>{t('sagas.callee')}</dt>
          <dd>
            {#if live && calleePage}
              <a
                class="link"
                rel="noreferrer"
                href={calleePage + (position ? href(['debugger'], { position }) : '')}
              >
                <Text value={application} />
              </a>
            {:else}<Text value={application} />{/if}
            {#if position}<span class="dim"><Text value={position} mono /></span>{/if}
          </dd>
        </div>
      {/if}
    </dl>
    {#if live && isCurrent && run.blockedStep === selected.step}
      <div class="stack part whole">
        <h3>{t('sagas.terminal.retry')}</h3>
        <CommandLine {...terminal('retry', run)} />
      </div>
    {/if}
    {#if live && step.unsettled}
      <div class="stack part whole">
        <h3>{t('sagas.terminal.settle')}</h3>
        <CommandLine {...terminal('settle', run, `--step=${selected.step}`, '--not-run')} />
      </div>
    {/if}
  </div>
</Card>

<style>
  header {
    min-height: 40px;
    padding: 5px 14px;
    border-bottom: 1px solid var(--line);
  }
  dl,
  dl div {
    display: flex;
    flex-wrap: wrap;
    gap: 4px 20px;
  }
  dl div {
    gap: 6px;
  }
</style>
