import assert from 'node:assert/strict';
import type { LockBackend } from '../../core/lock-backend.interface.js';
import { LockBackendError } from '../../errors/lock-backend.error.js';
import { LockNotAcquiredError } from '../../errors/lock-not-acquired.error.js';
import type { Lock } from '../../core/lock.interface.js';
import type { AcquireOptions, LockKeys, LockManagerOptions } from '../../core/lock-options.interface.js';
import { LockManager } from '../../core/lock-manager.js';
import { type FaultPlan, noFaults, seededChance } from './fault-plan.js';
import { FaultyBackend } from './faulty.backend.js';
import { Trial } from './test-context.js';

/** A lock manager whose calls to the backend can fail. */
export interface FaultyNode {
  readonly manager: LockManager;
  /** Injects the faults between the manager and `backend`. */
  readonly faults: FaultyBackend;
  readonly backend: LockBackend;
  /** Fails all calls of the manager, until the resolved function is called. */
  disconnect(): Promise<() => Promise<void>>;
}

/** A trial with lock managers. Each has a client of its own, as a process has. */
export class LockTrial extends Trial {
  private readonly managers: LockManager[] = [];

  /** Returns a new lock manager. Default: with a new client, and a lease that outlasts a pause of the process. */
  async manager(options: Partial<LockManagerOptions> = {}): Promise<LockManager> {
    const { leaseMs = this.steadyMs } = options;
    const backend = options.backend ?? (await this.open(leaseMs));
    const random = { id: () => this.newName('manager'), fraction: seededChance(this.managers.length) };
    const { patienceMs } = this;
    const defaults = { leaseMs, waitMs: this.limitMs, drainMs: patienceMs };
    const manager = new LockManager({ ...defaults, ...options, backend }, { clock: this.clock, random });
    this.managers.push(manager);
    return manager;
  }

  async faultyNode(options: Partial<LockManagerOptions> = {}, plan: FaultPlan = noFaults): Promise<FaultyNode> {
    const backend = await this.open(options.leaseMs ?? this.steadyMs);
    const faults = new FaultyBackend(backend, { plan, clock: this.clock, delays: this.delays });
    const manager = await this.manager({ ...options, backend: faults });
    const disconnect = async (): Promise<() => Promise<void>> => {
      const before = faults.plan;
      faults.plan = () => 'fail';
      const reconnect = await this.silence(backend);
      return async () => {
        await reconnect();
        faults.plan = before;
      };
    };
    return { manager, faults, backend, disconnect };
  }

  /** Calls `tryAcquire` in the mode of this run. Returns null if a key is held. */
  async tryAcquire(manager: LockManager, keys: LockKeys, options: AcquireOptions = {}): Promise<Lock | null> {
    const defaults = { mode: this.mutex.mode, backendTimeoutMs: this.patienceMs };
    const { answer } = await this.untilAnswered(() => manager.tryAcquire(keys, { ...defaults, ...options }));
    return answer;
  }

  /**
   * Acquires keys that must be free, in the mode of this run. Only if the fixture allows that calls reject, a key may
   * become free a little later.
   */
  async acquireFree(manager: LockManager, keys: LockKeys, options?: AcquireOptions): Promise<Lock> {
    const deadline = this.now() + (this.fixture.mayReject === true ? this.patienceMs : 0);
    for (;;) {
      const lock = await this.tryAcquire(manager, keys, options);
      if (lock !== null) return lock;
      assert.ok(this.now() < deadline, `${JSON.stringify(keys)} should be free, but is held`);
      await this.sleep(10);
    }
  }

  /** Asserts that `tryAcquire` returns null in the mode of this run. */
  async assertRefused(manager: LockManager, keys: LockKeys, options?: AcquireOptions): Promise<void> {
    const lock = await this.tryAcquire(manager, keys, options);
    assert.equal(lock, null, `${JSON.stringify(keys)} should be held, but is free`);
  }

  /**
   * Asserts that the call rejects with LockNotAcquiredError. It gets options that end the wait after `waitMs`, but give
   * the backend time for its last answer.
   */
  async assertUnavailable(waitMs: number, acquire: (options: AcquireOptions) => Promise<unknown>): Promise<void> {
    const options = { mode: this.mutex.mode, waitMs, backendTimeoutMs: this.patienceMs };
    for (;;) {
      const error = await rejectionOf(acquire(options));
      if (this.fixture.mayReject === true && error instanceof LockBackendError) continue;
      return assertInstance(error, LockNotAcquiredError);
    }
  }

  /** Asserts that the call rejects with LockBackendError. */
  async assertBackendError(acquiring: Promise<unknown>): Promise<void> {
    assertInstance(await rejectionOf(acquiring), LockBackendError);
  }

  /** Releases a lock, which must have been held until now. */
  async release(lock: Lock): Promise<void> {
    const held = await lock.release();
    // A release whose call was rejected returns false.
    if (this.fixture.mayReject !== true) assert.equal(held, true, `whether ${lock.key} was held until its release`);
  }

  protected override async cleanUp(): Promise<void> {
    await super.cleanUp();
    for (const manager of this.managers) {
      const { backend } = manager;
      if (backend instanceof FaultyBackend) backend.plan = noFaults;
      await manager.close();
    }
  }
}

/** Returns the reason with which the promise rejects. Fails if it resolves. */
export async function rejectionOf(promise: Promise<unknown>): Promise<unknown> {
  return promise.then(
    () => assert.fail('the call should have been rejected'),
    (error: unknown) => error,
  );
}

function assertInstance(error: unknown, expected: new (...args: never[]) => Error): void {
  assert.ok(error instanceof expected, `expected ${expected.name}, but got: ${String(error)}`);
}
