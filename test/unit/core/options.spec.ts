import { describe, expect, it, jest } from '@jest/globals';
import { NoopLockService } from 'nestjs-locked/testing';
import { type BackendClaim } from '../../../lib/core/contract/lock-backend.interface.js';
import {
  type AcquireOptions,
  LockConfigError,
  LockManager,
  type LockManagerOptions,
  type RunOptions,
} from '../../../lib/core/index.js';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import { trackPromise } from '../../support/backends/test-cluster.js';
import { flushPromises } from '../../support/time/virtual-clock.js';

/** A backend that counts the claims it creates. */
class CountingBackend extends MemoryBackend {
  claims = 0;

  override claim(...request: Parameters<MemoryBackend['claim']>): BackendClaim {
    this.claims += 1;
    return super.claim(...request);
  }
}

describe('invalid input', () => {
  const backend = new CountingBackend();
  const locks = new LockManager({ backend });

  const badKeys: [string, unknown][] = [
    ['empty', ''],
    ['not a string', 42],
    ['null', null],
    ['undefined', undefined],
    ['an object', {}],
    ['over 1,024 bytes', 'x'.repeat(1025)],
    ['over 1,024 bytes in UTF-8 only', '€'.repeat(342)],
    ['a lone surrogate', 'k\ud800'],
    ['an empty list', []],
    ['a list with a bad key', ['a', '']],
  ];
  it.each(badKeys)(
    'a key that is %s is rejected with LockConfigError before a claim is created',
    async (_name, key) => {
      await expect(locks.acquire(key as string)).rejects.toBeInstanceOf(LockConfigError);
      await expect(locks.run(key as string, () => 1)).rejects.toBeInstanceOf(LockConfigError);
      expect(backend.claims).toBe(0);
    },
  );

  const badOptions: [string, unknown][] = [
    ['null instead of options', null],
    ['a mode instead of options', 'exclusive'],
    ['a wait instead of options', 42],
    ['negative waitMs', { waitMs: -1 }],
    ['NaN waitMs', { waitMs: NaN }],
    ['waitMs as text', { waitMs: '100' }],
    ['a lease under 100 ms', { leaseMs: 99 }],
    ['an infinite lease', { leaseMs: Infinity }],
    ['a lease over the limit of timers', { leaseMs: 2 ** 31 }],
    ['limit 0', { mode: { limit: 0 } }],
    ['a fractional limit', { mode: { limit: 1.5 } }],
    ['an infinite limit', { mode: { limit: Infinity } }],
    ['an unknown mode', { mode: 'exklusive' }],
    ['null as mode', { mode: null }],
    ['maxHoldMs 0', { maxHoldMs: 0 }],
    ['negative minHoldMs', { minHoldMs: -1 }],
    ['minHoldMs over maxHoldMs', { minHoldMs: 200, maxHoldMs: 100 }],
    ['infinite minHoldMs', { minHoldMs: Infinity }],
    ['a signal that is no AbortSignal', { signal: {} }],
  ];
  it.each(badOptions)('%s is rejected with LockConfigError before a claim is created', async (name, options) => {
    await expect(locks.run('a', options as RunOptions, () => 1)).rejects.toBeInstanceOf(LockConfigError);
    // Only `run` has the option `minHoldMs`.
    if (!name.includes('inHoldMs')) {
      await expect(locks.tryAcquire('a', options as AcquireOptions)).rejects.toBeInstanceOf(LockConfigError);
    }
    expect(backend.claims).toBe(0);
  });

  const badManagers: [string, object][] = [
    ['no backend', { backend: undefined }],
    ['maxLocalHandOffs over 1023', { maxLocalHandOffs: 1024 }],
    ['fractional maxLocalHandOffs', { maxLocalHandOffs: 0.5 }],
    ['maxWaiters 0', { maxWaiters: 0 }],
    ['a lease under 100 ms', { leaseMs: 1 }],
    ['negative backendTimeoutMs', { backendTimeoutMs: -1 }],
    ['negative drainMs', { drainMs: -1 }],
  ];
  it.each(badManagers)('a manager with %s is rejected with LockConfigError', (_name, options) => {
    expect(() => new LockManager({ backend, ...options } as LockManagerOptions)).toThrow(LockConfigError);
  });

  it('the error names the option, the allowed values and the given one', async () => {
    await expect(locks.acquire('a', { leaseMs: 5 })).rejects.toThrow(
      'leaseMs must be from 100 to 2147483647 milliseconds, not 5',
    );
    await expect(locks.acquire('')).rejects.toThrow(/empty/);
  });

  it('a key of exactly 1,024 bytes is accepted', async () => {
    const lock = await locks.acquire('€'.repeat(341) + 'x');
    expect(await lock.release()).toBe(true);
  });
});

describe('an unknown option', () => {
  const backend = new MemoryBackend();
  it.each([
    [{ mod: 'shared' }, 'mode'],
    [{ waitMS: 1 }, 'waitMs'],
    [{ leaseTime: 5 }, 'leaseMs'],
  ])('%o is rejected, and the error lists the options', async (options, nearest) => {
    const locks = new LockManager({ backend });
    const failure = trackPromise(locks.acquire('a', options as AcquireOptions));
    await flushPromises();
    expect(failure.error).toBeInstanceOf(LockConfigError);
    expect(String(failure.error)).toMatch(new RegExp(`The options are .*\\b${nearest}\\b`));
    await locks.close();
  });

  it('an unknown option is rejected by the constructor of LockManager, too', () => {
    expect(() => new LockManager({ backend, leaseMS: 5_000 } as LockManagerOptions)).toThrow(/"leaseMS".*leaseMs/);
  });
});

describe.each([
  ['LockManager', () => new LockManager({ backend: new MemoryBackend() })],
  ['NoopLockService', () => new NoopLockService()],
])('a method of %s with a callback', (_, createLocks) => {
  it.each(['run', 'runAsLeader', 'runWithReservation'] as const)(
    '%s refuses options after the callback, and a missing callback',
    async (method) => {
      const locks = createLocks();
      const target = method === 'runWithReservation' ? { key: 'a', owner: 'ann' } : 'a';
      const call = (...args: unknown[]): unknown => Reflect.apply(locks[method], locks, [target, ...args]);
      const body = jest.fn();
      await expect(call(body, { leaseMs: 5_000 })).rejects.toThrow('come before the callback');
      await expect(call({ leaseMs: 5_000 })).rejects.toThrow('the callback must be a function');
      expect(body).not.toHaveBeenCalled();
      await locks.close();
    },
  );
});
