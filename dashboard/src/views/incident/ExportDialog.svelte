<!-- @component The button "Export as a test" with its dialog, for a saga or for streams. Viewers get nothing. -->
<script lang="ts">
  import { download, format, Problem, session, t, type Query } from '../../lib';
  import { getFile } from '../../lib/client';
  import { freeze } from '../../lib/resource.svelte';
  import { Button, Choice, CommandLine, Copy, Dialog, Notice, T, Text } from '../../ui';
  import Failure from '../../ui/Problem.svelte';
  import { BUILDER, DIRECTORY, fileOf, nameOf, testOf } from './snippet';

  interface Props {
    saga?: { command: string; key: string; principal?: string | null };
    /** The streams that the user chooses from. */
    streams?: string[];
    /** Where they end; by default with their latest events. */
    position?: string;
  }

  let { saga, streams = [], position }: Props = $props();
  let open = $state(false);
  let name = $state('');
  let builder = $state('');
  let scope = $state<'chosen' | 'all'>('chosen');
  let further = $state('');
  let end = $state<'position' | 'before'>('before');
  let leftOut = $state<string[]>([]);
  let outcome = $state<'running' | { bytes: number } | Problem>();

  const offered = $derived([...new Set(streams)]);
  const isAll = $derived(scope === 'all');
  const named = $derived([
    ...offered.filter((stream) => !leftOut.includes(stream)),
    ...further.split('\n').filter((line) => line.trim()),
  ]);
  const chosen = $derived(isAll ? [] : named);
  const content = $derived(saga ? 'saga' : position ? end : 'position');
  const path = $derived(`${DIRECTORY}/${fileOf(name)}`);
  const code = $derived(testOf(name, builder, content));
  const query = $derived<Query>(
    saga
      ? { command: saga.command, key: saga.key, principal: saga.principal }
      : { stream: chosen, all: isAll, [end]: position },
  );
  const args = $derived(
    saga
      ? ['sagas', 'export', ...(saga.principal ? [`--principal=${saga.principal}`] : [])]
      : [
          'events',
          'export',
          ...(position ? [`--${end}=${position}`] : []),
          ...(isAll ? ['--all-streams'] : []),
        ],
  );

  $effect(() => (open ? freeze() : undefined));

  function show() {
    name = nameOf(saga?.command ?? offered[0] ?? '', new Date());
    open = true;
    scope = 'chosen';
    further = '';
    leftOut = [];
    outcome = undefined;
  }

  function toggle(stream: string) {
    leftOut = leftOut.includes(stream)
      ? leftOut.filter((other) => other !== stream)
      : [...leftOut, stream];
  }

  async function save() {
    outcome = 'running';
    try {
      const file = new Blob([await getFile('/cluster/incident', query)]);
      download(fileOf(name), file);
      outcome = { bytes: file.size };
    } catch (error) {
      outcome = Problem.from(error);
    }
  }
</script>

{#if session.may('reader') && (saga || offered.length > 0)}
  <Button icon="save" aria-haspopup="dialog" onclick={show}>{t('incident.title')}</Button>
  <Dialog title={t('incident.title')} wide bind:open>
    <p>{t(saga ? 'incident.aboutSaga' : 'incident.aboutStreams')}</p>
    {#if !saga}
      <div class="row wrap">
        <Choice
          label={t('incident.streams')}
          options={(['chosen', 'all'] as const).map((value) => ({
            value,
            label: t(`incident.${value}`),
          }))}
          value={scope}
          onchange={(value) => (scope = value)}
        />
        <span class="dim small">{t(`incident.${scope}Hint`)}</span>
      </div>
      {#if !isAll}
        <fieldset class="row wrap">
          <legend class="dim small">{t('incident.streams')}</legend>
          {#each offered as stream (stream)}
            <label class="row">
              <input
                type="checkbox"
                checked={chosen.includes(stream)}
                onchange={() => toggle(stream)}
              />
              <Text value={stream} mono max={60} />
            </label>
          {/each}
        </fieldset>
        <label class="part dim small">
          {t('incident.further')}
          <textarea class="mono" rows="2" spellcheck="false" bind:value={further}></textarea>
        </label>
      {/if}
      {#if position}
        <div class="row wrap">
          <Choice
            label={t('incident.end')}
            options={[
              { value: 'before' as const, label: t('incident.before', { position }) },
              { value: 'position' as const, label: t('incident.including') },
            ]}
            value={end}
            onchange={(value) => (end = value)}
          />
          <span class="dim small">{t(`incident.${end}Hint`)}</span>
        </div>
      {/if}
    {/if}
    <Notice tone="warn"><T key="incident.erasure" /></Notice>
    <div class="part">
      <div class="row wrap">
        <span class="dim small"><T key="incident.paste" params={{ directory: DIRECTORY }} /></span>
        <label class="row end dim small">
          {t('incident.builder')}
          <input
            class="mono"
            size="40"
            placeholder={BUILDER}
            autocomplete="off"
            spellcheck="false"
            bind:value={builder}
          />
        </label>
      </div>
      <div class="well test">
        <pre>{code}</pre>
        <Copy text={code} />
      </div>
      <p class="dim small"><T key={saga ? 'incident.needsSaga' : 'incident.needsStreams'} /></p>
    </div>
    <div class="part">
      <p class="dim small">{t('ui.sameInTerminal')}</p>
      <CommandLine
        args={[...args, `--into=${path}`]}
        operands={saga ? [saga.command, saga.key] : chosen}
      />
    </div>
    {#if outcome instanceof Problem}
      <Failure problem={outcome} />
    {:else if typeof outcome === 'object'}
      <Notice tone="good">
        <T
          key="incident.saved"
          params={{ file: fileOf(name), size: format.bytes(outcome.bytes) }}
        />
      </Notice>
    {/if}
    {#snippet actions()}
      <Button
        primary
        icon="save"
        disabled={outcome === 'running' || (content === 'position' && !isAll && !chosen.length)}
        onclick={save}
      >
        {t('incident.download')}
      </Button>
    {/snippet}
  </Dialog>
{/if}

<style>
  fieldset {
    gap: 4px 16px;
    max-height: 120px;
    margin: 0;
    padding: 0;
    border: 0;
    overflow-y: auto;
  }
  legend {
    padding: 0 0 4px;
  }
  label {
    min-width: 0;
  }
  input,
  textarea {
    min-width: 0;
    color: var(--text);
  }
  .part {
    display: grid;
    gap: 4px;
  }
  .test {
    display: flex;
    align-items: start;
    padding: 2px 2px 2px 12px;
  }
  pre {
    flex: 1;
    min-width: 0;
    margin: 6px 0;
    white-space: pre-wrap;
    overflow-wrap: anywhere;
  }
</style>
