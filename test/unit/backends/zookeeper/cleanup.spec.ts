import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { type LockBackend } from '../../../../lib/core/contract/lock-backend.interface.js';
import { ZooKeeperBackend } from '../../../../lib/entries/zookeeper.js';
import { LockConfigError } from '../../../../lib/errors/lock-config.error.js';
import { SimulatedDriver } from '../../../simulation/zookeeper/simulated-driver.js';
import { SESSION_MS, VirtualZooKeeper } from './virtual-zookeeper.js';

let zooKeeper: VirtualZooKeeper;
beforeEach(() => {
  zooKeeper = new VirtualZooKeeper();
});
afterEach(() => zooKeeper.stop());

describe('a queue on ZooKeeper that its last claim has left', () => {
  it('is deleted when it was unused for 5 to 10 s', async () => {
    const backend = zooKeeper.connect();
    // More than are deleted in one flight.
    await Promise.all(Array.from({ length: 60 }, (_, n) => lockOnce(backend, `order:${n}`)));
    await zooKeeper.sleep(4_900);
    expect(zooKeeper.queues.size).toBe(60);
    await zooKeeper.sleep(5_200);
    expect([...zooKeeper.queues.keys()]).toEqual([]);
    await backend.close();
  });

  it('is deleted when the backend is closed, unless another process has a claim in it', async () => {
    const [backend, other] = [zooKeeper.connect(), zooKeeper.connect()];
    for (const key of ['a', 'b', 'c']) await lockOnce(backend, key);
    const claim = other.claim({ key: 'b', id: 'other', maxHolders: 1, leaseMs: 1_000 });
    await claim.attempt({ enqueue: true });
    await backend.close();
    expect([...zooKeeper.queues.keys()]).toEqual(['b']);
    expect(await claim.withdraw()).toBe(true);
    await other.close();
    expect([...zooKeeper.queues.keys()]).toEqual([]);
  });

  it('delays the closing of the backend by at most a second if the servers do not answer', async () => {
    const backend = zooKeeper.connect();
    await lockOnce(backend, 'a');
    zooKeeper.isCut = true;
    const closedAt = zooKeeper.now;
    await backend.close();
    expect(zooKeeper.now - closedAt).toBeLessThanOrEqual(1_010);
  });
});

describe('an idle ZooKeeper backend', () => {
  it('sends nothing after its cleanup, and connects again for the next lock', async () => {
    const backend = zooKeeper.connect();
    await lockOnce(backend, 'a');
    await backend.records.write('job/a', { value: 'x', ttlMs: 3_600_000 }, undefined);
    await zooKeeper.sleep(6_000);
    const { sentCount } = zooKeeper;
    await zooKeeper.sleep(20_000);
    const idleCount = zooKeeper.sentCount - sentCount;
    await lockOnce(backend, 'a');
    await backend.close();
    expect(idleCount).toBe(0);
  });

  it('keeps its session while it has a claim', async () => {
    const holder = zooKeeper.connect();
    const claim = holder.claim({ key: 'a', id: 'x', maxHolders: 1, leaseMs: 1_000 });
    await claim.attempt({ enqueue: true });
    await zooKeeper.sleep(36_000);
    expect(await claim.withdraw()).toBe(true);
    await holder.close();
  });
});

it('a closed ZooKeeper backend rejects an attempt with an error that is not retried', async () => {
  const backend = zooKeeper.connect();
  await backend.close();
  const attempt = lockOnce(backend, 'a');
  await expect(attempt).rejects.toThrow(LockConfigError);
  await expect(attempt).rejects.toThrow('Create a new backend');
});

it.each(['tls://host:2281', 'host:2281/app?ssl=true'])('ZooKeeperBackend does not ignore the TLS in %s', (connect) => {
  expect(() => new ZooKeeperBackend({ connect })).toThrow(LockConfigError);
});

it('a release that waits for a lost connection reports no loss when the backend is closed', async () => {
  const backend = zooKeeper.connect();
  const claim = backend.claim({ key: 'a', id: 'x', maxHolders: 1, leaseMs: 1_000 });
  expect(await claim.attempt({ enqueue: true })).toMatchObject({ held: true });
  zooKeeper.isCut = true;
  await zooKeeper.sleep(2_000);
  const withdrawn = claim.withdraw();
  await zooKeeper.sleep(10);
  await backend.close();
  expect(await withdrawn).toBe(true);
});

it('the close leaves a session with a held claim to expire, and does not wait for that', async () => {
  const [closing, other] = [zooKeeper.connect(), zooKeeper.connect()];
  const request = { key: 'a', maxHolders: 1, leaseMs: 1_000 };
  expect(await closing.claim({ ...request, id: 'kept' }).attempt({ enqueue: true })).toMatchObject({ held: true });
  await closing.close();
  const next = other.claim({ ...request, id: 'next' });
  await zooKeeper.sleep(0.9 * SESSION_MS);
  expect(await next.attempt({ enqueue: true })).toMatchObject({ held: false });
  await zooKeeper.sleep(0.5 * SESSION_MS);
  expect(await next.attempt({ enqueue: true })).toMatchObject({ held: true });
  await other.close();
});

it('a session whose driver has stopped responding is left to expire, well after its leases', async () => {
  const [stuck, other] = [zooKeeper.connect(), zooKeeper.connect()];
  const request = { key: 'a', maxHolders: 1, leaseMs: 1_000 };
  const holder = stuck.claim({ ...request, id: 'holder' });
  const status = await holder.attempt({ enqueue: true });
  const leaseMs = status.held ? status.leaseMs : 0;
  // The driver accepts the next read, and never responds to it.
  const getChildren = jest.spyOn(SimulatedDriver.prototype, 'a_get_children2').mockReturnValueOnce(0);
  stuck.inspect('a').catch(() => undefined);
  await zooKeeper.sleep(100);
  getChildren.mockRestore();
  let heldUntil = 0;
  let isGrantedToOther = false;
  for (let tries = 0; tries < 200 && !isGrantedToOther; tries += 1) {
    const sentAt = zooKeeper.now;
    const result = await Promise.resolve(holder.renew(request.leaseMs)).catch(() => undefined);
    if (result === 'renewed') heldUntil = sentAt + leaseMs;
    await zooKeeper.sleep(100);
    isGrantedToOther = (await other.claim({ ...request, id: `try${tries}` }).attempt({ enqueue: false })).held;
  }
  const grantedAt = zooKeeper.now;
  await Promise.all([stuck.close(), other.close()]);
  expect([isGrantedToOther, heldUntil > 0]).toEqual([true, true]);
  expect(grantedAt).toBeGreaterThan(heldUntil + SESSION_MS / 2);
});

async function lockOnce(backend: LockBackend, key: string): Promise<void> {
  const claim = backend.claim({ key, id: 'once', maxHolders: 1, leaseMs: 1_000 });
  expect(await claim.attempt({ enqueue: true })).toMatchObject({ held: true });
  expect(await claim.withdraw()).toBe(true);
}

it('ZooKeeperBackend shows the form of connect if it gets a URL, and does not repeat the password', () => {
  const create = () => new ZooKeeperBackend({ connect: 'zookeeper://user:hunter2@zk1:2181' });
  expect(create).toThrow('Leave out the scheme, as in host:2181');
  expect(create).not.toThrow('hunter2');
});
