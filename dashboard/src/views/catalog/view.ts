import type { View } from '../../lib';
import Catalog from './Catalog.svelte';

export default { title: 'catalog.title', icon: 'book', component: Catalog } satisfies View;
