import { once } from 'node:events';
import { createServer, request } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { Cluster } from './cluster';

const PREFIX = '/eu/shop';

/** A proxy that serves the first node below a prefix, signs its user on, and hides one path. Returns its address. */
export async function startProxy(cluster: Cluster, hidden: string): Promise<string> {
  const server = createServer((incoming, response) => {
    const path = incoming.url?.startsWith(`${PREFIX}/`) && incoming.url.slice(PREFIX.length);
    if (!path || path === hidden) return void response.writeHead(404).end('<h1>Not found</h1>');
    const headers = { ...incoming.headers, authorization: `Bearer ${cluster.token}` };
    const forwarded = request(
      `${cluster.nodes[0]}${path}`,
      { method: incoming.method, headers },
      (answer) => answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
    );
    incoming.pipe(forwarded).on('error', () => response.destroy());
  });
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}${PREFIX}`;
}
