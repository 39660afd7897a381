<script lang="ts">
  import { get, href, load, route, session, setQuery, t, tOr, type Schemas } from '../../lib';
  import { Badge, Card, Empty, Loaded, Page, Table, Text } from '../../ui';
  import Declarations from './Declarations.svelte';
  import { neighboursOf } from './neighbours';
  import ServiceMap from './ServiceMap.svelte';

  type Catalog = Schemas['CatgaCatalog'];

  const catalog = load(() => get<Catalog>('/cluster/catalog'));
  const imports = $derived(catalog.data ? neighboursOf(catalog.data, 'imports') : []);
  const callers = $derived(catalog.data ? neighboursOf(catalog.data, 'exports') : []);
  const words = $derived((route.query.q ?? '').toLowerCase().split(/\s+/).filter(Boolean));
  const messages = $derived(
    catalog.data?.messages.filter((it) =>
      matches(
        it.name,
        it.kind,
        it.handler,
        it.owner,
        ...it.routes.map((route) => `${route.method} ${route.path}`),
        ...among('exports', it.name),
        ...among('imports', it.name),
      ),
    ) ?? [],
  );
  const events = $derived(
    catalog.data?.events.filter((it) =>
      matches(
        it.name,
        it.category,
        ...it.fields.map((field) => field.name),
        ...it.readers.flatMap(({ kind, name }) => [kind, name]),
        ...among('exports', it.name),
        ...among('imports', it.name),
      ),
    ) ?? [],
  );

  const declarations = $derived({
    aggregates:
      catalog.data?.aggregates.filter((it) =>
        matches(it.name, 'aggregate', ...it.events, ...it.indexes),
      ) ?? [],
    indexes: catalog.data?.indexes.filter((it) => matches(it.name, it.kind, 'index')) ?? [],
    schedules:
      catalog.data?.schedules.filter((it) => matches(it.name, 'schedule', it.command)) ?? [],
    singletons: catalog.data?.singletons.filter((name) => matches(name, 'singleton')) ?? [],
  });
  const isEmpty = $derived(
    [messages, events, ...Object.values(declarations)].every((list) => !list.length),
  );

  function matches(...texts: (string | null | undefined)[]): boolean {
    const all = texts.join(' ').toLowerCase();
    return words.every((word) => all.includes(word));
  }

  /** The applications to or from which `name` crosses. */
  function among(side: 'imports' | 'exports', name: string): string[] {
    const all = side === 'imports' ? imports : callers;
    return all.filter((it) => it.names.includes(name)).map((it) => it.application);
  }
</script>

{#snippet crossing(side: 'imports' | 'exports', name: string)}
  {#each among(side, name) as application (application)}
    <Badge tone="accent" icon={side === 'imports' ? 'back' : 'call'}>
      {t(`catalog.${side}`, { application })}
    </Badge>
  {/each}
{/snippet}

<Page crumbs={[{ label: t('catalog.title') }]}>
  {#snippet actions()}
    <input
      type="search"
      size="28"
      aria-label={t('catalog.search')}
      placeholder={t('catalog.search')}
      value={route.query.q ?? ''}
      oninput={(event) => setQuery({ q: event.currentTarget.value || undefined })}
    />
  {/snippet}
  <div>
    <h1>{t('catalog.headline', { application: session.who?.application })}</h1>
    <p class="dim">{t('catalog.basis', { node: session.node })}</p>
  </div>
  <Loaded of={catalog}>
    {#snippet children(data)}
      <ServiceMap catalog={data} />
      {#if messages.length}
        <Card title={t('catalog.messages')}>
          {#snippet aside()}{t('catalog.shown', {
              shown: messages.length,
              all: data.messages.length,
            })}{/snippet}
          <Table label={t('catalog.messages')}>
            <thead>
              <tr>
                {#each ['name', 'kind', 'handler', 'routes'] as const as column (column)}<th>
                    {t(`catalog.${column}`)}
                  </th>{/each}
                <th class="num">{t('catalog.version')}</th>
              </tr>
            </thead>
            <tbody>
              {#each messages as { name, kind, handler, owner, routes, version } (name)}
                <tr>
                  <th scope="row">
                    {#if handler === 'saga'}
                      <a class="link" href={href(['sagas'], { command: name })}>
                        <Text value={name} />
                      </a>
                    {:else if handler === 'transaction'}
                      <a class="link" href={href(['performance'], { handler: name })}>
                        <Text value={name} />
                      </a>
                    {:else}
                      <Text value={name} />
                    {/if}
                  </th>
                  <td class="dim">{tOr(`catalog.kind.${kind}`, {}, kind)}</td>
                  <td>
                    {#if owner}<Text mono value={owner} />{/if}
                    {#if kind === 'command' || handler !== 'plain'}
                      <Badge tone={handler === 'saga' ? 'undo' : 'plain'}>
                        {tOr(`catalog.handler.${handler}`, {}, handler)}
                      </Badge>
                    {/if}
                  </td>
                  <td class="wrap">
                    <div class="row wrap list">
                      {#each routes as { method, path, summary } (method + path)}
                        <code title={summary}>
                          <span class="dim">{method}</span>
                          <Text value={path} />
                        </code>
                      {/each}
                      {@render crossing('exports', name)}
                    </div>
                  </td>
                  <td class="num dim">{version}</td>
                </tr>
              {/each}
            </tbody>
          </Table>
        </Card>
      {/if}
      {#if events.length}
        <Card title={t('catalog.events')}>
          {#snippet aside()}{t('catalog.shown', {
              shown: events.length,
              all: data.events.length,
            })}{/snippet}
          <Table label={t('catalog.events')}>
            <thead>
              <tr>
                {#each ['name', 'streams', 'fields', 'readers', 'stored'] as const as column (column)}<th>
                    {t(`catalog.${column}`)}
                  </th>{/each}
                <th class="num">{t('catalog.version')}</th>
              </tr>
            </thead>
            <tbody>
              {#each events as { name, category, isEphemeral, fields, readers, storedVersions, version } (name)}
                <tr>
                  <th scope="row">
                    <Text value={name} />
                    {@render crossing('imports', name)}
                    {#if version == null}<Badge>{t('catalog.noType')}</Badge>{/if}
                  </th>
                  <td>
                    {#if isEphemeral}
                      <Badge>{t('catalog.ephemeral')}</Badge>
                    {:else if category && session.may('reader')}
                      <a class="link" href={href(['history'], { category })}>
                        <Text mono value={category} />
                      </a>
                    {:else}
                      <Text mono value={category} />
                    {/if}
                  </td>
                  <td class="wrap">
                    <div class="row wrap list">
                      {#each fields as field (field.name)}
                        <code title={field.shape}><Text value={field.name} /></code>
                      {/each}
                    </div>
                  </td>
                  <td class="wrap">
                    <div class="row wrap list">
                      {#each readers as reader (`${reader.kind} ${reader.name}`)}
                        <a href={href(['catalog'], { q: reader.name })}>
                          <span class="dim small">
                            {tOr(`catalog.kind.${reader.kind}`, {}, reader.kind)}
                          </span>
                          <Text value={reader.name} />
                        </a>
                      {/each}
                      {@render crossing('exports', name)}
                    </div>
                  </td>
                  <td>
                    {#each storedVersions as stored (stored)}
                      <Badge>{t('catalog.storedVersion', { version: stored })}</Badge>
                    {:else}
                      <span class="dim">{t('catalog.notStored')}</span>
                    {/each}
                  </td>
                  <td class="num dim">{version ?? '–'}</td>
                </tr>
              {/each}
            </tbody>
          </Table>
        </Card>
      {/if}
      <Declarations {...declarations} />
      {#if isEmpty}
        <Card>
          <Empty icon="search" title={t(words.length ? 'catalog.noMatch' : 'catalog.none')}>
            {t('catalog.hint')}
          </Empty>
        </Card>
      {/if}
    {/snippet}
  </Loaded>
</Page>

<style>
  h1 + p {
    margin-top: 4px;
  }
  .row.list {
    gap: 4px 18px;
  }
</style>
