/** Follows the dead letters of all kinds. Sends are asked for less often, since the node reads all sends to find them. */
import { untrack } from 'svelte';
import { cluster, get, poll, type Resource, type Schemas } from '../../lib';
import { countedGroups, groupsOf, isMember, type Group, type Letter } from './groups';
import { jobsOf } from './reports';
import { followScan } from './scan.svelte';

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

/** Reads the members of a counted group, or the first `most` of them. */
export async function membersOf(group: Group, most = group.count): Promise<Letter[]> {
  const { kind, source, cause } = group;
  const members: Letter[] = [];
  let from: string | undefined;
  do {
    const query = { kind, source, wholeCause: cause, from, limit: PAGE };
    const { items, next } = await get<Schemas['CatgaLetters']>('/cluster/letters', query);
    members.push(...items.filter((letter) => isMember(group, letter)));
    from = next ?? undefined;
  } while (from && members.length < most);
  return members.slice(0, most);
}

/** The groups of dead sends. The node counts them, if they are more than a page. */
export function followSends(): Resource<Group[]> {
  const count = () => jobsOf(cluster.data)?.deadSends;
  return followScan(async () => {
    const known = untrack(count) ?? 0;
    if (known < PAGE) {
      const { items } = known ? await page('send') : { items: [] };
      if (items.length < PAGE) return groupsOf(items);
    }
    const counted = await get<Schemas['CatgaLetterGroups']>('/cluster/letters/causes', {
      kind: 'send',
    });
    return countedGroups(counted.items);
  }, count);
}
