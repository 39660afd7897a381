/** Writes the page's types from the example `order-saga`, which must be built. */
import { writeFileSync } from 'node:fs';
import { Cluster } from '../tests/cluster';
import { generateTypes, SCHEMA_FILE } from '../tests/schema';

const cluster = await Cluster.start({ isEmpty: true });
try {
  writeFileSync(SCHEMA_FILE, await generateTypes(cluster));
} finally {
  await cluster.stop();
}
