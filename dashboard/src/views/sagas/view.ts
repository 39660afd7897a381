import { cluster, type View } from '../../lib';
import { navigationCounts } from '../overview/nodes';
import Sagas from './Sagas.svelte';

export default {
  title: 'sagas.title',
  icon: 'saga',
  component: Sagas,
  count() {
    const value = cluster.data && navigationCounts(cluster.data).sagas;
    return value ? { value, tone: 'bad' } : undefined;
  },
} satisfies View;
