import { cluster, type View } from '../../lib';
import { isGone } from '../overview/nodes';
import Cluster from './Cluster.svelte';

function count() {
  const value = cluster.data?.nodes.filter(isGone).length;
  return value ? ({ value, tone: 'bad' } as const) : undefined;
}

export default { title: 'cluster.title', icon: 'nodes', component: Cluster, count } satisfies View;
