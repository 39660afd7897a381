import type { View } from '../../lib';
import Designer from './Designer.svelte';

export default {
  title: 'designer.title',
  icon: 'pen',
  component: Designer,
  role: 'reader',
} satisfies View;
