import { MemoryBackend } from '../backends/memory/memory.backend.js';
import type { AcquireOptions } from '../core/api/lock-options.interface.js';
import type { Lock } from '../core/api/lock.interface.js';
import { RUN_OPTION_RULES } from '../core/api/options.js';
import type { BackendClaim, ClaimRequest, LockBackend } from '../core/contract/lock-backend.interface.js';
import { markAsTestDouble } from '../core/contract/test-double.js';
import { LockManager } from '../core/lock-manager.js';
import { quote } from '../errors/messages.js';
import type { Clock } from '../utils/clock.js';
import { CLOCK_RULE, type OptionRules, validateOptions } from '../utils/validate-options.js';

const OPTION_RULES: OptionRules<NonNullable<ConstructorParameters<typeof TestingBackend>[0]>> = { clock: CLOCK_RULE };
const HOLD_OPTION_RULES: OptionRules<NonNullable<Parameters<TestingBackend['hold']>[1]>> = {
  mode: RUN_OPTION_RULES.mode,
};

/** A claim of the application under test. */
interface ObservedClaim {
  readonly claim: BackendClaim;
  /** Makes the holder renew its claim now. Resolves when the holder has noticed that the claim is lost. */
  notifyHolder?: () => Promise<void>;
}

/**
 * An in-memory backend for tests: `LockModule.forRoot({ backend: new TestingBackend() })`. Unlike the locks of
 * `NoopLockService`, its locks exclude each other. In addition, a test can hold a key itself, revoke or expire a lock
 * or a reservation, and list the locked keys. Reservations are kept when an application closes, as on a server.
 */
export class TestingBackend extends MemoryBackend {
  override readonly name = 'testing';
  /** Simulates another replica. It owns the locks that `hold` acquires. */
  private readonly otherReplica: LockManager;
  private readonly heldLocks: Lock[] = [];
  /** The application's claims, held or waiting, by claim id. */
  private readonly claims = new Map<string, ObservedClaim>();

  constructor();
  /** @internal The simulation replaces the clock. */
  constructor(dependencies: { readonly clock?: Clock });
  constructor(private readonly dependencies: { readonly clock?: Clock } = {}) {
    validateOptions(dependencies, OPTION_RULES, 'TestingBackend');
    super({ ...dependencies, expires: true });
    markAsTestDouble(this);
    this.otherReplica = this.createOtherReplica();
  }

  /**
   * Locks the key as if another replica held it, until you release the returned lock. With `{ mode: 'shared' }`, other
   * shared callers still get the lock. The default mode is `'exclusive'`.
   *
   * ```ts
   * await using _ = await backend.hold('order:7');
   * await expect(orders.ship('7')).rejects.toThrow(LockNotAcquiredError); // with waitMs: 0
   * ```
   *
   * @throws Error if the key is already locked and has no room for a holder in this mode.
   */
  async hold(key: string, options: Pick<AcquireOptions, 'mode'> = {}): Promise<Lock> {
    validateOptions(options, HOLD_OPTION_RULES);
    const lock = await this.otherReplica.tryAcquire(key, options);
    if (lock === null)
      throw new Error(`hold(${quote(key)}) failed, because the key is already locked. Release that lock first.`);
    this.heldLocks.push(lock);
    return lock;
  }

  /**
   * Revokes the application's lock on the key. When the returned promise resolves, `lock.signal` has aborted. The call
   * that held the lock rejects with LockLostError once its body has finished. If the key is only reserved, this
   * method ends the reservation.
   *
   * @throws Error if the application does not hold the key, and the key is not reserved.
   */
  async revoke(key: string): Promise<void> {
    const removed = await this.removeHolders(key);
    await Promise.all(removed.map(async ({ notifyHolder }) => notifyHolder?.()));
  }

  /**
   * Expires the application's lock on the key, as if its process had been paused for longer than `leaseMs`. Another
   * caller can get the lock at once, for example with `hold`. The former holder does not notice the loss until its next
   * renewal, which is due after a third of `leaseMs`.
   *
   * Use this method to test that your database rejects a late write of the former holder. That holder has a smaller
   * `lock.fencingToken` than the next holder, because the token increases with each holder.
   *
   * If the key is only reserved, this method expires the reservation. During `runWithReservation`, it expires the lock
   * of the run, and the reservation stays.
   *
   * @throws Error if the application does not hold the key, and the key is not reserved.
   */
  async expire(key: string): Promise<void> {
    await this.removeHolders(key);
  }

  /** Returns the keys that are currently locked or reserved, sorted. Includes the keys locked with `hold`. */
  async heldKeys(): Promise<string[]> {
    const keys: string[] = [];
    for await (const key of this.otherReplica.list()) keys.push(key);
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
        let resolveUnwatched: () => void;
        const unwatched = new Promise<void>((resolve) => (resolveUnwatched = resolve));
        observed.notifyHolder = () => (notify(), unwatched);
        const unwatch = claim.watch!(notify);
        return () => {
          unwatch();
          resolveUnwatched();
          this.claims.delete(request.id);
        };
      },
    };
  }

  /** Releases the locks that were acquired with `hold`. Afterwards, another application can use the backend. */
  async close(): Promise<void> {
    await Promise.all(this.heldLocks.splice(0).map((lock) => lock.release()));
  }

  /** Creates a lock manager that uses the same queues, but whose claims are not recorded in `claims`. */
  private createOtherReplica(): LockManager {
    const backend: LockBackend = {
      name: this.name,
      records: this.records,
      claim: (request) => super.claim(request),
      inspect: (key) => this.inspect(key),
      list: (options) => this.list(options),
      evict: (key, id) => this.evict(key, id),
    };
    return new LockManager({ backend: markAsTestDouble(backend) }, this.dependencies);
  }

  /** Removes the reservation or the application's claims that hold the key, and returns the removed claims. */
  private async removeHolders(key: string): Promise<ObservedClaim[]> {
    const entries = await this.inspect(key);
    const [first] = entries;
    if (first?.reservation !== undefined) {
      await this.evict(key, first.id);
      return [];
    }
    const held = entries.flatMap(({ id, held }) => (held ? (this.claims.get(id) ?? []) : []));
    for (const { claim } of held) await claim.withdraw();
    if (held.length > 0) return held;
    const keys = (await this.heldKeys()).map(quote);
    throw new Error(`The application does not hold ${quote(key)}. Locked keys: ${keys.join(', ') || 'none'}.`);
  }
}
