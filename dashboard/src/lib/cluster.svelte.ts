import { get } from './client';
import { Resource } from './resource.svelte';
import { noteNodeTime } from './time';
import type { Schemas } from './view';

/** What each member reports. The shell polls it once for all views. */
export const cluster = new Resource(async () => {
  const asked = Date.now();
  const nodes = await get<Schemas['CatgaNodes']>('/cluster/nodes');
  noteNodeTime(nodes.nowMs, asked);
  return nodes;
}, 2000);
