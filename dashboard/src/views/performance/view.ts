import type { View } from '../../lib';
import PerformanceView from './PerformanceView.svelte';

export default {
  title: 'performance.title',
  icon: 'gauge',
  component: PerformanceView,
} satisfies View;
