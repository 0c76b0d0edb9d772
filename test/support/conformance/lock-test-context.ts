import assert from 'node:assert/strict';
import type { AcquireOptions, LockKeys, LockManagerOptions } from '../../../lib/core/api/lock-options.interface.js';
import type { Lock } from '../../../lib/core/api/lock.interface.js';
import type { LockBackend } from '../../../lib/core/contract/lock-backend.interface.js';
import { LockManager } from '../../../lib/core/lock-manager.js';
import { LockBackendError } from '../../../lib/errors/lock-backend.error.js';
import { LockNotAcquiredError } from '../../../lib/errors/lock-not-acquired.error.js';
import type { ConformanceCase } from '../../../lib/testing/conformance/conformance-case.js';
import { createRandomGenerator } from '../../../lib/testing/conformance/create-random-generator.js';
import { TestContext } from '../../../lib/testing/conformance/test-context.js';
import { systemClock } from '../../../lib/utils/clock.js';
import { releaseAndClose } from '../backends/release-and-close.js';
import { type FaultPlan, noFaults } from './fault-plan.js';
import { FaultyBackend } from './faulty.backend.js';
import type { FullFixture } from './full-fixture.interface.js';

/** A case that uses the backend through lock managers. */
export type LockCase = ConformanceCase<LockTestContext>;

/** A simulated process: a lock manager whose calls to the backend can be made to fail. */
export interface FaultyProcess {
  readonly manager: LockManager;
  /** The wrapper between the manager and `backend` that injects the faults. */
  readonly faults: FaultyBackend;
  /**
   * The backend instance, without the wrapper that injects faults. Calls that are sent directly to it get no faults.
   */
  readonly backend: LockBackend;
  /** Makes all calls of the manager fail. Resolves to a function that restores the connection. */
  disconnect(): Promise<() => Promise<void>>;
}

/**
 * A test context that also creates lock managers. Each manager has its own backend instance, like a separate process.
 */
export class LockTestContext extends TestContext<FullFixture> {
  private readonly managers: LockManager[] = [];

  /** Fails if the fixture runs on simulated time, which neither a blocked event loop nor another process follows. */
  assertRealTime(): void {
    assert.ok(
      this.clock === systemClock,
      'The case needs real time. Remove the clock of the fixture, or skip the case.',
    );
  }

  /** Creates a lock manager. By default, it gets a new client and a lease that outlasts a pause of the process. */
  async createManager(options: Partial<LockManagerOptions> = {}): Promise<LockManager> {
    const { leaseMs = this.stableLeaseMs } = options;
    const backend = options.backend ?? (await this.openClient(leaseMs));
    const random = {
      id: () => this.createUniqueName('manager'),
      fraction: createRandomGenerator(this.managers.length),
    };
    const { waitTimeoutMs } = this;
    const defaults = { leaseMs, waitMs: this.caseTimeoutMs, drainMs: waitTimeoutMs };
    const manager = new LockManager({ ...defaults, ...options, backend }, { clock: this.clock, random });
    this.managers.push(manager);
    return manager;
  }

  /** Creates a lock manager whose calls to the backend get the faults of `plan`. */
  async createFaultyProcess(
    options: Partial<LockManagerOptions> = {},
    plan: FaultPlan = noFaults,
  ): Promise<FaultyProcess> {
    const backend = await this.openClient(options.leaseMs ?? this.stableLeaseMs);
    const faults = new FaultyBackend(backend, { plan, clock: this.clock });
    const manager = await this.createManager({ ...options, backend: faults });
    const disconnect = async (): Promise<() => Promise<void>> => {
      const previousPlan = faults.plan;
      faults.plan = () => 'fail';
      const reconnect = await this.disconnect(backend);
      return async () => {
        await reconnect();
        faults.plan = previousPlan;
      };
    };
    return { manager, faults, backend, disconnect };
  }

  /** Calls `tryAcquire` in the lock mode under test. Returns null if one of the keys is already held. */
  async tryAcquire(manager: LockManager, keys: LockKeys, options: AcquireOptions = {}): Promise<Lock | null> {
    const defaults = { mode: this.mutex.mode, backendTimeoutMs: this.waitTimeoutMs };
    const { response } = await this.callWithRetry(() => manager.tryAcquire(keys, { ...defaults, ...options }));
    return response;
  }

  /**
   * Acquires keys in the lock mode under test, and fails if they are not free. If the fixture sets `mayReject`, this
   * method retries for a while, because a key that was released earlier may still be held if its withdrawal was
   * rejected.
   */
  async acquireFree(manager: LockManager, keys: LockKeys, options?: AcquireOptions): Promise<Lock> {
    const deadline = this.now() + (this.fixture.mayReject === true ? this.waitTimeoutMs : 0);
    for (;;) {
      const lock = await this.tryAcquire(manager, keys, options);
      if (lock !== null) return lock;
      assert.ok(this.now() < deadline, `${JSON.stringify(keys)} should be free, but is held`);
      await this.sleep(10);
    }
  }

  /** Asserts that `tryAcquire` returns null in the lock mode under test. */
  async assertRefused(manager: LockManager, keys: LockKeys, options?: AcquireOptions): Promise<void> {
    const lock = await this.tryAcquire(manager, keys, options);
    // `assert.equal` would print the lock with its backend, which can block the process for a minute.
    assert.ok(lock === null, `${JSON.stringify(keys)} should be held, but is free`);
  }

  /**
   * Asserts that `acquire` rejects with LockNotAcquiredError. The callback receives options that end the wait after
   * `waitMs`, but that give the backend enough time to respond to the final attempt.
   */
  async assertNotAcquired(waitMs: number, acquire: (options: AcquireOptions) => Promise<unknown>): Promise<void> {
    const options = { mode: this.mutex.mode, waitMs, backendTimeoutMs: this.waitTimeoutMs };
    for (;;) {
      const error = await captureRejection(acquire(options));
      if (this.fixture.mayReject === true && error instanceof LockBackendError) continue;
      return assertInstance(error, LockNotAcquiredError);
    }
  }

  /** Asserts that the call rejects with LockBackendError. */
  async assertBackendError(acquiring: Promise<unknown>): Promise<void> {
    assertInstance(await captureRejection(acquiring), LockBackendError);
  }

  /** Releases a lock, and asserts that it was still held. */
  async release(lock: Lock): Promise<void> {
    const wasHeld = await lock.release();
    // `release()` also returns false if its call to the backend rejects, so skip the check if calls may reject.
    if (this.fixture.mayReject !== true) assert.equal(wasHeld, true, `whether ${lock.key} was held until its release`);
  }

  protected override async cleanUp(): Promise<void> {
    await super.cleanUp();
    for (const manager of this.managers) {
      const { backend } = manager;
      if (backend instanceof FaultyBackend) backend.plan = noFaults;
      await releaseAndClose(manager);
    }
  }
}

/** Returns the reason with which the promise rejects. Fails if it resolves. */
export async function captureRejection(promise: Promise<unknown>): Promise<unknown> {
  return promise.then(
    () => assert.fail('the call should have been rejected'),
    (error: unknown) => error,
  );
}

function assertInstance(error: unknown, expected: new (...args: never[]) => Error): void {
  assert.ok(error instanceof expected, `expected ${expected.name}, but got: ${String(error)}`);
}
