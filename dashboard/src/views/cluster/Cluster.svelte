<!-- @component The members side by side, one of them in detail, and what protects their data. -->
<script lang="ts">
  import { cluster, format, route, t } from '../../lib';
  import { Badge, Card, Loaded, Notice, Page, Table, Text } from '../../ui';
  import Answered from '../overview/Answered.svelte';
  import Headline from '../overview/Headline.svelte';
  import MemberCells from '../overview/MemberCells.svelte';
  import { behind } from '../overview/nodes';
  import Durability from './Durability.svelte';
  import MemberCard from './MemberCard.svelte';
</script>

<Page crumbs={[{ label: t('cluster.title') }]}>
  {#snippet actions()}<Answered />{/snippet}
  <Loaded of={cluster}>
    {#snippet children(nodes)}
      {const wanted = $derived(route.query.node ?? nodes.askedNode)}
      {const chosen = $derived(nodes.nodes.find(({ name }) => name === wanted))}
      <Headline {nodes} />
      {#if nodes.isChanging}<Notice tone="warn">{t('cluster.changing')}</Notice>{/if}
      {#if nodes.unasked}<Notice>{t('cluster.unasked', { count: nodes.unasked })}</Notice>{/if}
      <Card title={t('cluster.members')}>
        {#snippet aside()}{t('overview.term', { log: nodes.log, term: nodes.term })}{/snippet}
        <Table label={t('cluster.members')}>
          <thead>
            <tr>
              <th>{t('overview.column.node')}</th>
              <th>{t('overview.column.role')}</th>
              <th>{t('overview.column.build')}</th>
              <th>{t('cluster.findings')}</th>
              <th>{t('cluster.position')}</th>
              <th class="num">{t('overview.column.behind')}</th>
              <th class="num">{t('overview.column.disk')}</th>
              <th class="num">{t('cluster.certificate')}</th>
              <th class="num">{t('cluster.uptime')}</th>
            </tr>
          </thead>
          <tbody>
            {#each nodes.nodes as member (member.name)}
              {const report = $derived(member.report)}
              {const count = $derived(
                nodes.findings.filter(({ node }) => node === member.name).length,
              )}
              {const certificate = $derived(report?.certificateExpiresInS)}
              <tr class={{ chosen: member === chosen }}>
                <MemberCells {nodes} {member} />
                <td>
                  {#if count}<Badge tone="warn">{format.number(count)}</Badge>{:else}
                    <span class="dim">{report ? t('cluster.none') : format.number(null)}</span>
                  {/if}
                </td>
                <td><Text value={report?.position} mono /></td>
                <td class="num">{format.number(behind(nodes, member))}</td>
                <td class="num">{format.bytes(report?.diskFreeBytes)}</td>
                <td class={['num', { bad: certificate === 0, dim: certificate === null }]}>
                  {#if certificate === null}{t('cluster.none')}{:else if certificate === 0}{t(
                      'cluster.expired',
                    )}{:else}
                    {format.duration(certificate && certificate * 1000)}
                  {/if}
                </td>
                <td class="num">{format.duration(report && nodes.nowMs - report.startedMs)}</td>
              </tr>
            {/each}
          </tbody>
        </Table>
      </Card>
      <div class="columns">
        {#if chosen}
          <MemberCard {nodes} member={chosen} />
        {:else}
          <Notice tone="warn">{t('cluster.noMember', { node: wanted })}</Notice>
        {/if}
        <Durability {nodes} />
      </div>
    {/snippet}
  </Loaded>
</Page>
