/** What the views use, apart from components. */
export { change, get, path, Problem, type Query } from './client';
export { clock } from './clock.svelte';
export { cluster } from './cluster.svelte';
export { visible } from './escape';
export { copy, download } from './export';
export * as format from './format';
export { href } from './fragment';
export { Exact, parseJson, stringifyJson } from './json';
export { commandLine, quote } from './quote';
export { load, poll, type Resource } from './resource.svelte';
export { go, route, setQuery } from './route.svelte';
export { session, type Role } from './session.svelte';
export { hasText, t, tOr, type Params, type TextKey } from './text';
export type { Schemas, Tone, View } from './view';
