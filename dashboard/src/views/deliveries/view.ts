import { cluster, type View } from '../../lib';
import Deliveries from './Deliveries.svelte';
import { troubleOf } from './reports';

export default {
  title: 'deliveries.title',
  icon: 'inbox',
  component: Deliveries,
  count: () => {
    const { letters, paused } = troubleOf(cluster.data);
    return { value: letters + paused, tone: paused ? 'bad' : 'warn' };
  },
} satisfies View;
