import type { View } from '../../lib';
import History from './History.svelte';

export default {
  title: 'history.title',
  icon: 'list',
  component: History,
  role: 'reader',
} satisfies View;
