import { Cluster } from 'ioredis';
import { createClient } from 'redis';
import { LockManager } from '../../../lib/core/index.js';
import { RedisBackend, type RedisConnectionOptions } from '../../../lib/entries/redis.js';

/**
 * The state in which the process closes its manager:
 * - `idle`: it has sent no request.
 * - `connecting`: it has tried to acquire a lock, and is not connected yet.
 * - `holding`: it holds a lock for which another caller waits. Its parent sends a message when it has to close.
 * - `unclosed`: it has released a lock, and does not close its manager.
 */
export interface Scenario {
  readonly state: 'idle' | 'connecting' | 'holding' | 'unclosed';
  /** How long the process may live after the manager is closed, in milliseconds. Default: 1000. */
  readonly graceMs?: number;
  readonly connection:
    | Exclude<RedisConnectionOptions, { client: unknown }>
    | { readonly nodes: { port: number }[] }
    /** For a client of the package `redis`. */
    | { readonly nodeRedis: string };
}

const DRAIN_MS = 3_000;
const STEP_MS = 100;
const { state, graceMs = 1_000, connection } = JSON.parse(process.argv[2]!) as Scenario;
const borrowed = 'nodes' in connection ? new Cluster(connection.nodes) : undefined;
borrowed?.on('error', () => undefined);
const backend = new RedisBackend({ ...createConnection(), onWarning: () => undefined });
const manager = new LockManager({ backend, leaseMs: 1_500, drainMs: DRAIN_MS });

if (state === 'unclosed') await manager.run('a', { waitMs: 0 }, () => undefined).catch(() => undefined);
else if (state !== 'idle') {
  const acquiring = manager.acquire('a');
  acquiring.catch(() => undefined);
  if (state === 'holding') {
    await acquiring;
    manager.acquire('a').catch(() => undefined);
    const closeRequested = new Promise((resolve) => process.once('message', resolve));
    process.send!('holds');
    await closeRequested;
  }
}
const closedAt = performance.now();
if (state !== 'unclosed') await manager.close();
// `close` promises 3 s after `drainMs`. A busy machine needs more.
if (performance.now() - closedAt > DRAIN_MS + 6_000) throw new Error('closing took too long');
borrowed?.disconnect();
// This timer does not keep the process alive. If it runs out, something else does, and the parent gets a list of it.
// It counts in steps, so that a stall of the machine uses up only one of them.
let leftMs = graceMs;
setInterval(() => {
  leftMs -= STEP_MS;
  if (leftMs > 0) return;
  process.send!(process.getActiveResourcesInfo());
  process.exit(1);
}, STEP_MS).unref();

function createConnection(): RedisConnectionOptions {
  if ('nodeRedis' in connection) return { client: createClient({ url: connection.nodeRedis }) };
  return 'nodes' in connection ? { client: borrowed! } : connection;
}
