// Checks the settings with which docs/failures.md says that locks survive, and prints the times for its table.
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, it } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { type Lock, LockService } from 'nestjs-locked';
import { until } from '../../support/time/until.js';
import { type Client, readSetting, TOPOLOGIES } from './topologies.js';

const REPLICAS = 3;
/** Enough keys to have some on each node of a Cluster. */
const KEYS = Array.from({ length: 12 }, (_, index) => `order:${index}`);
/** How long after the fault a client may take to recover. The slowest servers need half of it. */
const RECOVERY_TIMEOUT_MS = 65_000;
/** How much later than the plain client locks may recover. A request to a silent server must time out first. */
const MAX_LAG_MS = 15_000;

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0).toReversed()) await cleanup();
});

describe.each(Object.entries(TOPOLOGIES))('%s, as its page configures it,', (row, start) => {
  it.each(['kill', 'pause'] as const)('keeps its locks and grants new ones after a %s', async (fault) => {
    const { failingServers, clients } = await start((cleanup) => cleanups.push(cleanup));
    const leaseMs = readSetting(row, 'leaseMs');
    const applications = await Promise.all(clients.map((client) => startApplication(client, leaseMs)));
    cleanups.push(() => Promise.all(failingServers.map((server) => server.kill())));
    // The worst moment for a fault. The renewals of several applications might never coincide.
    await until(
      'a lease is about to be renewed',
      applications.find(({ client }) => !client.mayLoseLocks)!.isRenewalNear,
    );

    for (const server of failingServers) await server[fault]();

    const verify = async ({ client, idle, held, heldByDefault, locked, plain }: Application) => {
      const [lockedMs, plainMs] = await Promise.all([locked.measureOutage(), plain.measureOutage()]);
      const [kept, keptByDefault] = await Promise.all([countKept(held), countKept(heldByDefault)]);
      process.stdout.write(
        `${row}, ${fault}, ${client.name}: ${kept} of ${held.length} locks kept (${keptByDefault} with the default ` +
          `leaseMs). Longest wait: ${lockedMs} ms for a lock, ${plainMs} ms for the plain client\n`,
      );
      if (client.followsPlainClient && plainMs === Infinity) return;
      expect(lockedMs).toBeLessThan(Infinity);
      await Promise.all(KEYS.map((key) => idle.run(`${client.name}:idle:${key}`, () => undefined)));
      if (client.mayLoseLocks) return;
      expect(lockedMs).toBeLessThan(plainMs + MAX_LAG_MS);
      expect(kept).toBe(held.length);
      for (const { key } of held) expect(await idle.tryAcquire(key, { backendTimeoutMs: 60_000 })).toBeNull();
    };
    await Promise.all(applications.map(verify));
  });
});

type Application = Awaited<ReturnType<typeof startApplication>>;

/** Starts replicas that hold locks and have steady traffic, and one that is idle during the failover. */
async function startApplication(client: Client, leaseMs: number | undefined) {
  const replicas = await Promise.all(Array.from({ length: REPLICAS }, () => startReplica(client)));
  const idle = await startReplica(client);
  const getReplica = (key: string): LockService => replicas[KEYS.indexOf(key) % REPLICAS]!;
  const locked = new Traffic((key) => getReplica(key).run(`${client.name}:${key}`, () => undefined));
  // A plain client may never settle a command that it has sent to a silent server.
  const plain = new Traffic((key) => Promise.race([client.write(key), sleep(2_000).then(() => Promise.reject())]));
  const [held, heldByDefault]: [Lock[], Lock[]] = [[], []];
  for (const key of KEYS) {
    held.push(await getReplica(key).acquire(`${client.name}:held:${key}`, { leaseMs }));
    heldByDefault.push(await getReplica(key).acquire(`${client.name}:default:${key}`));
  }
  const last = held.at(-1)!;
  // On ZooKeeper, a new lock shares the lease of its session, so the full lease may show only after a renewal.
  let fullMs = 0;
  const isRenewalNear = (): boolean => {
    fullMs = Math.max(fullMs, last.remainingMs);
    return last.remainingMs < (fullMs * 2) / 3 + 300;
  };
  cleanups.push(() => Promise.allSettled([...held, ...heldByDefault].map((lock) => lock.release())));
  return { client, idle, held, heldByDefault, locked, plain, isRenewalNear };
}

async function startReplica({ module, name }: Client): Promise<LockService> {
  const app = await NestFactory.createApplicationContext(module, { logger: false });
  cleanups.push(() => app.close());
  const locks = app.get(LockService);
  await locks.run(`${name}:start`, () => undefined);
  return locks;
}

/** Waits until each lock is renewed or lost, and returns the number of those that are still held. */
async function countKept(locks: readonly Lock[]): Promise<number> {
  const untilDecided = (lock: Lock): Promise<unknown> => {
    const expiresAt = performance.now() + lock.remainingMs;
    return until(
      'the lock is renewed or lost',
      () => lock.signal.aborted || performance.now() + lock.remainingMs > expiresAt + 500,
    );
  };
  await Promise.all(locks.map(untilDecided));
  return locks.filter(({ signal }) => !signal.aborted).length;
}

/** Repeats a call for each key, until the test ends. */
class Traffic {
  /** When the last successful call began and ended, by key. */
  private readonly successes = new Map<string, { startedAt: number; endedAt: number }>();
  private longestGapMs = 0;
  private isStopped = false;

  constructor(call: (key: string) => Promise<unknown>) {
    cleanups.push(() => (this.isStopped = true));
    for (const key of KEYS) void this.repeat(key, call);
  }

  /** Returns the longest time for which a key had no success, or Infinity if a key has none from now on. */
  async measureOutage(): Promise<number> {
    const faultAt = performance.now();
    const hasRecovered = (key: string): boolean => (this.successes.get(key)?.startedAt ?? 0) > faultAt;
    return until('all keys work again', () => KEYS.every(hasRecovered), RECOVERY_TIMEOUT_MS).then(
      () => Math.round(this.longestGapMs),
      () => Infinity,
    );
  }

  private async repeat(key: string, call: (key: string) => Promise<unknown>): Promise<void> {
    while (!this.isStopped) {
      const startedAt = performance.now();
      const [{ status }] = await Promise.allSettled([call(key)]);
      if (status === 'fulfilled') {
        const endedAt = performance.now();
        this.longestGapMs = Math.max(this.longestGapMs, endedAt - (this.successes.get(key)?.endedAt ?? endedAt));
        this.successes.set(key, { startedAt, endedAt });
      }
      await sleep(250);
    }
  }
}
