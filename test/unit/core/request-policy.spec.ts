import { describe, expect, it } from '@jest/globals';
import { LockBackendError, LockLostError, LockNotAcquiredError } from '../../../lib/core/index.js';
import { TestCluster, trackPromise } from '../../support/backends/test-cluster.js';

describe.each([
  ['shared', 20],
  [{ limit: 30 }, 20],
] as const)('callers with the mode %j beside an older holder of the same mode', (mode, count) => {
  async function setUp() {
    const world = new TestCluster();
    const { locks, network } = world.process();
    await locks.acquire('k', { mode });
    await world.clock.advance(80);
    const call = (waitMs: number) =>
      Array.from({ length: count }, () => trackPromise(locks.run('k', { mode, waitMs }, () => 'ran')));
    return { world, network, call };
  }

  it('run although the response arrives after their waitMs', async () => {
    const { world, network, call } = await setUp();
    network.fault = () => world.after(30);
    const calls = call(10);
    await world.clock.advance(2_000);
    expect(calls.map(({ value, error }) => value ?? error)).toEqual(calls.map(() => 'ran'));
  });

  it('get a LockBackendError if the backend is silent', async () => {
    const { world, network, call } = await setUp();
    network.fault = () => 'hangs';
    const calls = call(2_000);
    await world.clock.advance(3_500);
    for (const { error } of calls) expect(error).toBeInstanceOf(LockBackendError);
  });
});

it('refuses readers behind a waiting writer of another process as contention', async () => {
  const world = new TestCluster();
  const [readers, writer] = [world.process(), world.process()];
  await readers.locks.acquire('k', { mode: 'shared' });
  trackPromise(writer.locks.acquire('k'));
  await world.clock.advance(80);
  readers.network.fault = () => world.after(30);
  const calls = [1, 2, 3].map(() => trackPromise(readers.locks.acquire('k', { mode: 'shared', waitMs: 10 })));
  await world.clock.advance(500);
  for (const { error } of calls) expect(error).toBeInstanceOf(LockNotAcquiredError);
});

describe('a release that finds no claim', () => {
  /** Runs a short body, drops its claim before the release, and delays the response to the release. */
  async function runWithDroppedClaim(responseDelayMs: number) {
    const world = new TestCluster();
    const { locks, network } = world.process({ leaseMs: 1_000 });
    network.fault = (call) => (call === 'withdraw' ? world.after(responseDelayMs) : 'none');
    const body = async (): Promise<string> => {
      await world.after(50);
      await world.dropQueue('k');
      return 'done';
    };
    const call = trackPromise(locks.run('k', body));
    await world.clock.advance(2_000);
    return call;
  }

  it('is a loss if the response arrives within the lease', async () => {
    expect((await runWithDroppedClaim(100)).error).toBeInstanceOf(LockLostError);
  });

  it('is no loss if the lease may have expired after the body had ended', async () => {
    expect(await runWithDroppedClaim(980)).toEqual({ state: 'fulfilled', value: 'done' });
  });
});

describe('renewals', () => {
  /** Returns how many renewals were sent at each moment of one renewal period. */
  async function countRenewalsByMoment(world: TestCluster, { network }: ReturnType<TestCluster['process']>) {
    const counts = new Map<number, number>();
    await world.clock.advance(4_000);
    network.fault = (call) => {
      if (call === 'renew') counts.set(world.clock.now(), (counts.get(world.clock.now()) ?? 0) + 1);
      return 'none';
    };
    await world.clock.advance(3_000);
    return [...counts.values()];
  }

  it('of many locks are sent in groups of 200 at different moments', async () => {
    const world = new TestCluster();
    const process = world.process({ leaseMs: 9_000 });
    for (let index = 0; index < 1_000; index += 1) await process.locks.acquire(`${index}`);
    expect(await countRenewalsByMoment(world, process)).toEqual([200, 200, 200, 200, 200]);
  });

  it('of a few locks are sent together, however many other locks came and went in between', async () => {
    const world = new TestCluster();
    const process = world.process({ leaseMs: 9_000 });
    for (let index = 0; index < 5; index += 1) {
      await process.locks.acquire(`${index}`);
      for (let calls = 0; calls < 300; calls += 1) await process.locks.run('brief', () => undefined);
      await world.clock.advance(700);
    }
    expect(await countRenewalsByMoment(world, process)).toEqual([5]);
  });
});
