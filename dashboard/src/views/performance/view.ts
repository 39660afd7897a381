import type { View } from '../../lib';
import Performance from './Performance.svelte';

export default { title: 'performance.title', icon: 'gauge', component: Performance } satisfies View;
