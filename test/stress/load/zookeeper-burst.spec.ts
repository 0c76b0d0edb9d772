import { describe, expect, it } from '@jest/globals';
import { splitIntoBatches } from '../../../lib/backends/zookeeper/zookeeper-client.js';
import { LockNotAcquiredError } from '../../../lib/core/index.js';
import { TestZooKeeper } from '../../support/backends/test-zookeeper.js';

const CALLS = 5_000;
const WAITING = 2_000;

describe('thousands of calls for different keys at once', () => {
  const zooKeeper = new TestZooKeeper({ tickMs: 2_000 });

  it(`run if the keys are free: ${CALLS} calls delay neither the renewal nor the release of a lock held before`, async () => {
    const locks = zooKeeper.manager({ sessionTimeoutMs: 20_000, waitMs: 100_000 });
    const kept = await locks.acquire('kept');
    const released = await locks.acquire('released');
    let ran = 0;
    const calls = Array.from({ length: CALLS }, (_, n) => locks.run(`burst:${n}`, () => void (ran += 1)));
    expect(await released.release()).toBe(true);
    expect(ran).toBeLessThan(CALLS / 2);
    await Promise.all(calls);
    expect(ran).toBe(CALLS);
    expect(await kept.release()).toBe(true);
    await locks.close();
  });

  it(`let a renewal go first if ${WAITING} locks are released at once`, async () => {
    const { backend } = zooKeeper.manager({ sessionTimeoutMs: 40_000 });
    const createClaim = (key: string) => backend.claim({ key, id: 'x', maxHolders: 1, leaseMs: 1_000 });
    const kept = createClaim('renewed');
    const claims = Array.from({ length: WAITING }, (_, n) => createClaim(`released:${n}`));
    for (const batch of splitIntoBatches([kept, ...claims], 100)) {
      await Promise.all(batch.map(async (claim) => claim.attempt({ enqueue: true })));
    }
    let releasedCount = 0;
    const releases = claims.map(async (claim) => {
      if (await claim.withdraw()) releasedCount += 1;
    });
    await Promise.race(releases);
    expect(await kept.renew(1_000)).toBe('renewed');
    expect(releasedCount).toBeLessThan(WAITING / 2);
    await Promise.all(releases);
    expect(releasedCount).toBe(WAITING);
  });

  it(`report contention if ${WAITING} of them stop waiting at once, run if the keys are released, and keep a lock held before`, async () => {
    const options = { sessionTimeoutMs: 20_000, waitMs: 100_000 };
    const other = zooKeeper.manager(options);
    const locks = zooKeeper.manager(options);
    const keys = Array.from({ length: WAITING }, (_, n) => `held:${n}`);
    const startedAt = performance.now();
    const held = await Promise.all(keys.map((key) => other.acquire(key)));
    const kept = await locks.acquire('kept');
    // Each caller has to join its queue before it stops waiting. The acquisitions above show how fast the machine is.
    const waitMs = Math.round(5_000 + 3 * (performance.now() - startedAt));
    // On a busy machine, ZooKeeper may be silent for more than a second.
    const patience = { waitMs, backendTimeoutMs: 60_000 };
    const refused = await Promise.all(keys.map((key) => locks.acquire(key, patience).catch((error: unknown) => error)));
    expect(refused.filter((error) => !(error instanceof LockNotAcquiredError)).map(String)).toEqual([]);
    let ran = 0;
    const calls = keys.map((key) => locks.run(key, () => void (ran += 1)));
    await Promise.all(held.map((lock) => lock.release()));
    await Promise.all(calls);
    expect(ran).toBe(WAITING);
    expect(await kept.release()).toBe(true);
  });
});
