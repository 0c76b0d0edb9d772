import { systemClock } from '../core/clock.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import type { Lock } from '../core/lock.interface.js';
import type { AcquireOptions, LockKeys, TransactionRunner, RunOptions } from '../core/lock-options.interface.js';
import { LockManager } from '../core/lock-manager.js';
import { MemoryBackend } from '../backends/memory/memory.backend.js';
import { LockService } from '../lock.service.js';

/**
 * A LockService that does not lock: every call gets its lock at once, even if others hold the same key. Use it in tests
 * that are not about locks:
 *
 * ```ts
 * .overrideProvider(LockService).useValue(new NoopLockService()) // for a testing module
 * attachLockService(new Orders(), new NoopLockService()) // for an instance without Nest
 * ```
 *
 * Keys and options are checked, and `LockService.current()` returns the lock of the running code. `inspect` finds no
 * locks, and `subscribe` reports no events. With `transaction: true`, the code runs without a transaction. No setting or
 * environment variable turns another LockService into this one.
 *
 * @throws LockConfigError if NODE_ENV is `production`.
 */
export class NoopLockService extends LockService {
  constructor() {
    if (process.env['NODE_ENV'] === 'production') {
      throw new LockConfigError(
        'NoopLockService does not lock and is only for tests. It cannot be used with NODE_ENV=production.',
      );
    }
    super({ backend: new MemoryBackend() });
  }

  override async acquire(keys: LockKeys, options?: AcquireOptions): Promise<Lock> {
    return alone().acquire(keys, options);
  }

  override async tryAcquire(keys: LockKeys, options?: AcquireOptions): Promise<Lock | null> {
    return alone().tryAcquire(keys, options);
  }

  override async run<T>(keys: LockKeys, body: (lock: Lock) => T | PromiseLike<T>): Promise<T>;
  override async run<T>(keys: LockKeys, options: RunOptions, body: (lock: Lock) => T | PromiseLike<T>): Promise<T>;
  override async run(...args: unknown[]): Promise<unknown> {
    return alone().run(...(args as Parameters<LockManager['run']>));
  }
}

/** Returns a lock manager with a backend of its own, so that no other caller has the key. */
function alone(): LockManager {
  return new LockManager({ backend: new MemoryBackend({ clock }), transactions });
}

const transactions: TransactionRunner = { assertNotInTransaction: () => undefined, run: (_lock, body) => body() };

let lastTime = 0;
/**
 * Rises by at least two microseconds with each call, of which rounding may take one. So the fencing tokens of two calls
 * are never the same.
 */
const clock = {
  ...systemClock,
  wall: () => (lastTime = Math.max(lastTime + 0.002, Date.now())),
};
