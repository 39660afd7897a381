/** Follows the dead letters of all kinds. Sends are asked for less often, since the node reads all sends to find them. */
import { untrack } from 'svelte';
import { cluster, get, load, poll, type Resource, type Schemas } from '../../lib';
import type { Letter } from './groups';
import { jobsOf } from './reports';

const PAGE = 1000;

const page = (kind: string, from?: string) =>
  get<Schemas['CatgaLetters']>('/cluster/letters', { kind, from, limit: PAGE });

/** All dead letters but sends. Each subscriber and table has a limit, so there are few pages. */
export function followEvents(): Resource<Letter[]> {
  return poll(async () => {
    const all: Letter[] = [];
    let from: string | undefined;
    do {
      const { items, next } = await page('subscriber,outbox,inbox,table', from);
      all.push(...items);
      from = next ?? undefined;
    } while (from);
    return all;
  });
}

/** The first page of dead sends, and whether it is full. */
export function followSends(): Resource<{ items: Letter[]; isFull: boolean }> {
  const jobs = () => jobsOf(cluster.data);
  let asked = { count: untrack(jobs)?.deadSends, at: Date.now() };
  const sends = load(async () => {
    const { items } = asked.count ? await page('send') : { items: [] };
    return { items, isFull: items.length === PAGE };
  });
  // A send may be retried and die again between two counts. So with an equal count the page asks again too, after a
  // millisecond for each send that the node must read.
  $effect(() => {
    const count = jobs()?.deadSends;
    const pause = 1000 + (count ?? 0) + (jobs()?.waitingSends ?? 0);
    const isOld = Date.now() - asked.at > pause && !untrack(() => sends.loading);
    if (count === asked.count && !isOld) return;
    asked = { count, at: Date.now() };
    void sends.refresh();
  });
  return sends;
}
