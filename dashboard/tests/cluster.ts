/** The example `order-saga` with three nodes, or a node that already runs. */
import { execFile, spawn } from 'node:child_process';
import { randomBytes, randomInt } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import { promisify } from 'node:util';

const PROGRAM =
  process.env.ORDER_SAGA ?? resolve(import.meta.dirname, '../../target/debug/order-saga');
const PORTS = 5;

/** How many sagas of `order.place` are stuck at the start. */
export const STUCK = 12;

export class Cluster {
  /** The process ids by name, if this process has started the cluster. */
  readonly pids = new Map<string, number>();
  stop = async (): Promise<void> => {};

  constructor(
    /** The addresses of the nodes. */
    readonly nodes: string[],
    readonly token: string,
    /** The address of the bank. */
    readonly bank = '',
  ) {}

  /** Starts the example. With `isEmpty` it gets no orders. */
  static async start({ isEmpty = false } = {}): Promise<Cluster> {
    const port = await freePorts();
    const urls = Array.from({ length: PORTS }, (_, at) => `http://localhost:${port + at}`);
    const cluster = new Cluster(urls.slice(0, 3), randomBytes(24).toString('hex'), urls[3]);
    const dir = mkdtempSync(join(tmpdir(), 'catga-dashboard-'));
    const orders = isEmpty ? [] : ['--traffic', '--paused', '--stuck', String(STUCK)];
    // It ends when its standard input closes, so it cannot outlive this process.
    const child = spawn(
      PROGRAM,
      ['--port', String(port), '--dir', dir, '--with-parent', ...orders],
      {
        env: { ...process.env, ADMIN_TOKEN: cluster.token },
        stdio: ['pipe', 'pipe', 'inherit'],
      },
    );
    const ended = once(child, 'exit');
    cluster.stop = async () => {
      child.stdin.end();
      await ended;
      rmSync(dir, { recursive: true, force: true, maxRetries: 10 });
    };
    const ready = new Promise<void>((resolve) => {
      createInterface(child.stdout).on('line', (line) => {
        const [, name, pid] = /^\s+(\w+)\s+http\S+\s+process (\d+)/.exec(line) ?? [];
        if (name) cluster.pids.set(name, Number(pid));
        if (line.includes(isEmpty ? '/swagger-ui' : 'The first orders are placed.')) resolve();
      });
    });
    await Promise.race([
      ready,
      ended.then(() => Promise.reject(new Error(`${PROGRAM} has ended; see ${dir}`))),
    ]);
    return cluster;
  }

  /** Asks the first node with the admin token, or any URL of the cluster, and returns the JSON. */
  // eslint-disable-next-line @typescript-eslint/no-explicit-any -- a test states what it expects
  async ask<T = any>(
    method: string,
    path: string,
    body?: unknown,
    headers: Record<string, string> = {},
  ): Promise<T> {
    const response = await fetch(new URL(path, this.nodes[0]), {
      method,
      headers: {
        Authorization: `Bearer ${this.token}`,
        'Content-Type': 'application/json',
        ...headers,
      },
      body: body === undefined ? undefined : JSON.stringify(body),
    });
    const text = await response.text();
    if (!response.ok) throw new Error(`${method} ${path}: ${response.status} ${text}`);
    return text ? JSON.parse(text) : (undefined as T);
  }

  /** Runs an operator command of the program against the first node, and returns its output. */
  async shop(args: string[]): Promise<string> {
    const env = {
      ...process.env,
      ADMIN_TOKEN: this.token,
      PORT: new URL(this.nodes[0] ?? '').port,
    };
    return (await promisify(execFile)(PROGRAM, args, { env })).stdout;
  }

  pass(role: string, name = role): Promise<{ pass: string; id: string }> {
    return this.ask('POST', `/cluster/passes?role=${role}&name=${name}`);
  }
}

/** Waits until `check` gives a truthy value, and returns that. */
export async function until<T>(check: () => Promise<T> | T): Promise<NonNullable<T>> {
  for (const end = Date.now() + 60_000; Date.now() < end; await setTimeout(50)) {
    const value = await check();
    if (value) return value;
  }
  throw new Error(`this has not come true: ${check.toString()}`);
}

/**
 * Reserves consecutive ports as the Rust tests do: the UDP port of the same number is the lock, until this
 * process ends. Returns the first.
 */
function freePorts(): Promise<number> {
  const reserve = (port: number) =>
    new Promise<boolean>((resolve) => {
      const [lock, server] = [createSocket('udp4').unref(), createServer()];
      for (const socket of [lock, server]) socket.on('error', () => resolve(false));
      lock.bind(port, '127.0.0.1', () =>
        server.listen(port, '127.0.0.1', () => server.close(() => resolve(true))),
      );
    });
  return until(async () => {
    const first = randomInt(7000, 9000);
    const all = await Promise.all(Array.from({ length: PORTS }, (_, at) => reserve(first + at)));
    return all.every(Boolean) ? first : undefined;
  });
}
