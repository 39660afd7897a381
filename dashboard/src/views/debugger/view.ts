import type { View } from '../../lib';
import Debugger from './Debugger.svelte';

export default {
  title: 'debugger.title',
  icon: 'tree',
  component: Debugger,
  role: 'reader',
} satisfies View;
