import { get } from './client';
import { Resource } from './resource.svelte';
import type { Schemas } from './view';

/** What each member reports. The shell polls it once for all views. */
export const cluster = new Resource(() => get<Schemas['CatgaNodes']>('/cluster/nodes'), 2000);
