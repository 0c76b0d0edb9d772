import { INTERNALS } from '../../core/api/internals.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { systemClock, type TimerHandle } from '../../utils/clock.js';
import { Deferred } from './deferred.js';
import { REFUSALS } from './refusals.js';

/** How often the transactions are counted again while others wait, because no event reports a lost connection. */
const RECOUNT_INTERVAL_MS = 250;

/** A transaction that has got its connection. It may lose that connection although its method still runs. */
interface BegunTransaction {
  /** Whether the ORM's timeout has ended it. */
  readonly hasExpired: boolean;
  /** Whether it has been idle for so long that the database may have ended it. */
  readonly isStalled: boolean;
}

/**
 * The place of one locked transaction in a `ConnectionBudget`.
 *
 * @internal
 */
export interface ConnectionSlot {
  /** Reports that the transaction has got its connection. */
  begin(transaction: BegunTransaction): void;
  /** Counts a query that needs a second connection, or returns one of REFUSALS if it might never get one. */
  borrow(): string | undefined;
  /** Reports the end of a query that `borrow` has counted. */
  giveBack(): void;
  /** Reports that the transaction may wait for the holder of this key, which must therefore not wait for room. */
  dependOn(key: string): void;
  /** Reports the end of the transaction. Later calls do nothing. */
  release(): void;
}

/** What a locked transaction needs of the pool. It holds a connection, or waits for one in the pool. */
interface Usage {
  readonly keys: readonly string[];
  /** The keys that its code has requested since it began. */
  readonly awaitedKeys: Set<string>;
  pendingQueries: number;
  transaction?: BegunTransaction;
}

/**
 * Keeps the locked transactions of one pool from taking the connections that their queries in `withoutTransaction`
 * wait for. From the first such query on, a new transaction waits here until it leaves a connection for each that
 * borrows one, and at least one. If all connections belong to borrowers nonetheless, the last query is refused.
 *
 * @internal
 */
export class ConnectionBudget {
  private readonly usages = new Set<Usage>();
  /** The transactions that may not ask the pool yet, oldest first, with the functions that let them continue. */
  private readonly waiters = new Map<Usage, () => void>();
  /** The size of the pool, or Infinity until a transaction has needed a second connection. */
  private limit = Infinity;
  /** Is pending while there are waiters. */
  private recountTimer: TimerHandle | undefined;

  /**
   * Waits until a transaction may ask the pool for its connection.
   *
   * @param getPoolSize Returns undefined if the size is unknown.
   * @throws LockLostError if the lock is lost first.
   */
  async acquire(lock: Lock, getPoolSize: () => number | undefined): Promise<ConnectionSlot> {
    const usage: Usage = { keys: lock.keys, awaitedKeys: new Set(), pendingQueries: 0 };
    if ((this.waiters.size === 0 && this.hasRoom()) || this.isAwaited(usage)) this.usages.add(usage);
    else await this.waitForRoom(lock, usage);
    return {
      begin: (transaction) => void (usage.transaction = transaction),
      borrow: () => this.borrow(usage, getPoolSize()),
      giveBack: () => {
        usage.pendingQueries -= 1;
        this.admitWaiters();
      },
      dependOn: (key) => {
        usage.awaitedKeys.add(key);
        for (const waiter of this.waiters.keys()) if (waiter.keys.includes(key)) this.admit(waiter);
        this.admitWaiters();
      },
      release: () => {
        this.usages.delete(usage);
        this.admitWaiters();
      },
    };
  }

  private borrow(usage: Usage, poolSize: number | undefined): string | undefined {
    if (poolSize === undefined) return REFUSALS.unknownPoolSize;
    this.limit = poolSize;
    if (usage.pendingQueries === 0 && this.borrowerCount + 1 >= poolSize) return REFUSALS.poolExhausted;
    usage.pendingQueries += 1;
    return undefined;
  }

  private hasRoom(): boolean {
    if (this.limit === Infinity) return true;
    const open = [...this.usages].filter(({ transaction }) => !transaction?.hasExpired);
    // Stalled transactions may still have their connections, so only one more runs beside them.
    if (open.every(({ transaction }) => transaction?.isStalled)) return true;
    return open.length + Math.max(1, this.borrowerCount) < this.limit;
  }

  private isAwaited({ keys }: Usage): boolean {
    return [...this.usages].some(({ awaitedKeys }) => keys.some((key) => awaitedKeys.has(key)));
  }

  private async waitForRoom(lock: Lock, usage: Usage): Promise<void> {
    const turn = new Deferred();
    this.waiters.set(usage, turn.resolve);
    const stopListening = lock[INTERNALS].onEnd((loss) => {
      if (loss === undefined || !this.waiters.delete(usage)) return;
      turn.reject(loss);
      this.admitWaiters();
    });
    this.admitWaiters();
    await turn.promise.finally(stopListening);
  }

  private admitWaiters(): void {
    for (const waiter of this.waiters.keys()) {
      if (!this.hasRoom()) break;
      this.admit(waiter);
    }
    this.recountTimer?.cancel();
    this.recountTimer =
      this.waiters.size > 0 ? systemClock.setTimeout(() => this.admitWaiters(), RECOUNT_INTERVAL_MS) : undefined;
  }

  private admit(waiter: Usage): void {
    this.waiters.get(waiter)?.();
    this.waiters.delete(waiter);
    this.usages.add(waiter);
  }

  private get borrowerCount(): number {
    return [...this.usages].filter(({ pendingQueries }) => pendingQueries > 0).length;
  }
}
