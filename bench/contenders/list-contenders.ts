import { Redis } from 'ioredis';
import { LockManager } from 'nestjs-locked';
import { LEASE_MS, POLL_MS, WAIT_TIMEOUT_MS } from './contender.js';
import { createBackend } from './create-backend.js';
import { loadPeer } from './load-peer.js';

export interface Replica {
  run(keys: string[], body: () => Promise<unknown>): Promise<unknown>;
  close(): Promise<unknown>;
}

type RedlockClass = new (
  clients: readonly Redis[],
  settings: object,
) => { using(keys: string[], ms: number, body: () => Promise<unknown>): Promise<unknown> };

/** The contenders that lock several keys in one call. */
export const listContenders = {
  'nestjs-locked': async (url) => new LockManager({ backend: await createBackend(url), waitMs: WAIT_TIMEOUT_MS }),
  async redlock(url) {
    const Redlock = loadPeer<{ default: RedlockClass }>('redlock').default;
    const client = new Redis(url);
    const locks = new Redlock([client], { retryCount: -1, retryDelay: POLL_MS, retryJitter: 2 });
    return { run: (keys, body) => locks.using(keys, LEASE_MS, body), close: () => client.quit() };
  },
} satisfies Record<string, (url: string) => Promise<Replica>>;
