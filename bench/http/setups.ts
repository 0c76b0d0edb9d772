import { type DynamicModule } from '@nestjs/common';
import { LEASE_MS, POLL_MS, type Run } from '../contenders/contender.js';
import { createBackend } from '../contenders/create-backend.js';
import { loadPeer } from '../contenders/load-peer.js';

/** What a contender adds to the application. */
export interface Setup {
  readonly imports?: DynamicModule[];
  /** Locks the route handler, whose parameter is `id`. */
  readonly decorator?: MethodDecorator;
  /** Locks the work inside the route handler, if the contender has no decorator. */
  readonly run?: Run;
}

/** The contenders of the HTTP application. Each loads only its own packages, as the application of a user does. */
export const setups = {
  'no lock': async () => ({}),
  'LockModule, route not locked': async (url) => ({ imports: await importLockModule(url) }),
  async 'nestjs-locked'(url) {
    const { Locked } = await import('nestjs-locked');
    return { imports: await importLockModule(url), decorator: Locked(toKey) as MethodDecorator };
  },
  async 'by hand'(url) {
    const { handWritten } = await import('../contenders/hand-written.js');
    if (url.startsWith('postgres:')) return { run: await handWritten.onPostgres(url) };
    if (url.startsWith('mysql:')) return { run: await handWritten.onMysql(url) };
    if (url.startsWith('mongodb:')) return { run: await handWritten.onMongoDb(url) };
    return { run: await handWritten.onRedis(url) };
  },
  async murlock(url) {
    const { MurLock, MurLockModule } = loadPeer<{
      MurLock(releaseMs: number, parameter: string): MethodDecorator;
      MurLockModule: { forRoot(options: object): DynamicModule };
    }>('murlock');
    // The peers have their own copy of Nest, whose logger would print a line for each lock.
    loadPeer<typeof import('@nestjs/common')>('@nestjs/common').Logger.overrideLogger(false);
    const options = { redisOptions: { url }, wait: POLL_MS, maxAttempts: 3, logLevel: 'none' };
    return { imports: [MurLockModule.forRoot(options)], decorator: MurLock(LEASE_MS, 'id') };
  },
  redlock: (url) => setUpRedlock(url, { enableAutoPipelining: false }),
  'redlock, auto-pipelining': (url) => setUpRedlock(url, { enableAutoPipelining: true }),
} satisfies Record<string, (url: string) => Promise<Setup>>;

export type HttpContender = keyof typeof setups;

export function toKey(id: string): string {
  return `bench:order:${id}`;
}

async function importLockModule(url: string): Promise<DynamicModule[]> {
  const { LockModule } = await import('nestjs-locked');
  return [LockModule.forRoot({ backend: await createBackend(url) })];
}

/** Locks with `using`, which renews the lock while the function runs, as `@Locked` does. */
async function setUpRedlock(url: string, options: { readonly enableAutoPipelining: boolean }): Promise<Setup> {
  const { Redis } = await import('ioredis');
  const { default: Redlock } = loadPeer<{
    default: new (clients: readonly object[]) => {
      using(keys: readonly string[], ms: number, body: () => Promise<void>): Promise<void>;
    };
  }>('redlock');
  const redlock = new Redlock([new Redis(url, options)]);
  return { run: (key, body) => redlock.using([key], LEASE_MS, body) };
}
