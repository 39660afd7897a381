import type { View } from '../../lib';
import Overview from './Overview.svelte';

export default { title: 'overview.title', icon: 'pulse', component: Overview } satisfies View;
