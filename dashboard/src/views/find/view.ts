import type { View } from '../../lib';
import Find from './Find.svelte';

export default {
  title: 'find.title',
  icon: 'search',
  component: Find,
  role: 'reader',
} satisfies View;
