import { cluster, type View } from '../../lib';
import { sagaCount } from '../overview/nodes';
import Sagas from './Sagas.svelte';

export default {
  title: 'sagas.title',
  icon: 'saga',
  component: Sagas,
  count() {
    const value = cluster.data && sagaCount(cluster.data, 'stuck', 'paused');
    return value ? { value, tone: 'bad' } : undefined;
  },
} satisfies View;
