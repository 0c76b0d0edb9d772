import type { BackendClaim, ClaimRequest, LockBackend } from '../core/lock-backend.interface.js';
import type { Clock } from '../core/clock.js';
import { quote } from '../errors/messages.js';
import type { Lock } from '../core/lock.interface.js';
import { LockManager } from '../core/lock-manager.js';
import type { AcquireOptions } from '../core/lock-options.interface.js';
import { jobOfNote } from '../scheduling/job-history.js';
import { MemoryBackend } from '../backends/memory/memory.backend.js';

/** A claim of the application under test. */
interface ObservedClaim {
  readonly claim: BackendClaim;
  /** Makes the holder check whether it still has the lock. Resolves when it knows that the claim is gone. */
  tell?: () => Promise<void>;
}

/**
 * Keeps locks in memory for tests: `LockModule.forRoot({ backend: new TestingBackend() })`. The locks are real. A test
 * can keep a key locked, take a lock away, and list the locks that are held.
 */
export class TestingBackend extends MemoryBackend {
  override readonly name = 'testing';
  /** Holds the locks of `hold`. */
  private otherProcess: LockManager;
  /** Claims of the application that are in a queue, by their ids. */
  private readonly claims = new Map<string, ObservedClaim>();

  /** `dependencies` are for simulations. */
  constructor(private readonly dependencies: { readonly clock?: Clock } = {}) {
    super({ ...dependencies, expires: true });
    this.otherProcess = this.newProcess();
  }

  /**
   * Locks the key as if another replica held it, until you release the returned lock. With `{ mode: 'shared' }`, other
   * shared callers still get the lock. Default: `'exclusive'`.
   *
   * ```ts
   * await using _ = await backend.hold('order:7');
   * await expect(orders.ship('7')).rejects.toThrow(LockNotAcquiredError); // with waitMs: 0
   * ```
   *
   * @throws Error if the key is already locked.
   */
  async hold(key: string, options: Pick<AcquireOptions, 'mode'> = {}): Promise<Lock> {
    const lock = await this.otherProcess.tryAcquire(key, options);
    if (lock !== null) return lock;
    throw new Error(`hold(${quote(key)}) failed, because the key is already locked. Release that lock first.`);
  }

  /**
   * Takes the lock on the key from the application. When this resolves, `lock.signal` of the locked code has aborted.
   * The call that held the lock fails with LockLostError after its code has ended.
   *
   * @throws Error if the application does not hold the key.
   */
  async revoke(key: string): Promise<void> {
    const held = await this.heldClaims(key);
    for (const { claim } of held) await claim.withdraw();
    await Promise.all(held.map(async ({ tell }) => tell?.()));
  }

  /**
   * Lets the lock on the key expire, as if the process of the application had been paused for longer than `leaseMs`.
   * Another caller can get the lock at once, for example with `hold`. The first one believes that it still holds the
   * lock, until its next renewal after a third of `leaseMs`.
   *
   * Use it to test that your database refuses the late write of the first caller: it has a smaller `lock.fencingToken`,
   * a number that rises with each holder.
   *
   * @throws Error if the application does not hold the key.
   */
  async expire(key: string): Promise<void> {
    for (const { claim } of await this.heldClaims(key)) await claim.withdraw();
  }

  /** Returns the keys that are locked now, sorted. Includes those of `hold`, but not the history that jobs keep beside their locks. */
  async heldKeys(): Promise<string[]> {
    const keys: string[] = [];
    for await (const key of this.list()) if (jobOfNote(key) === undefined) keys.push(key);
    return keys.toSorted();
  }

  override claim(request: ClaimRequest): BackendClaim {
    const claim = super.claim(request);
    const observed: ObservedClaim = { claim };
    return {
      attempt: (options) => {
        this.claims.set(request.id, observed);
        return claim.attempt(options);
      },
      renew: (leaseMs) => claim.renew(leaseMs),
      withdraw: () => {
        this.claims.delete(request.id);
        return claim.withdraw();
      },
      watch: (notify) => {
        let noticed: () => void;
        const unwatched = new Promise<void>((resolve) => (noticed = resolve));
        observed.tell = () => (notify(), unwatched);
        const unwatch = claim.watch!(notify);
        return () => {
          unwatch();
          noticed();
          this.claims.delete(request.id);
        };
      },
    };
  }

  /** Releases the locks of `hold`. The backend can be used by another application after that. */
  async close(): Promise<void> {
    const { otherProcess } = this;
    this.otherProcess = this.newProcess();
    await otherProcess.close();
  }

  /** The other process has the same queues. Its claims are not those of the application. */
  private newProcess(): LockManager {
    const backend: LockBackend = {
      name: this.name,
      claim: (request) => super.claim(request),
      inspect: (key) => this.inspect(key),
      list: (options) => this.list(options),
      evict: (key, id) => this.evict(key, id),
    };
    return new LockManager({ backend, drainMs: 0 }, this.dependencies);
  }

  private async heldClaims(key: string): Promise<ObservedClaim[]> {
    const entries = await this.inspect(key);
    const held = entries.flatMap(({ id, held }) => (held ? (this.claims.get(id) ?? []) : []));
    if (held.length > 0) return held;
    const keys = (await this.heldKeys()).map(quote);
    throw new Error(`The application does not hold ${quote(key)}. Locked keys: ${keys.join(', ') || 'none'}.`);
  }
}
