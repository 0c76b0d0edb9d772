import { AsyncResource } from 'node:async_hooks';
import { claimNameOf, type LockBackend } from './lock-backend.interface.js';
import { acquireInOrder } from './acquire-in-order.js';
import { confirmHeld } from './confirm-held.js';
import { CallChain, callChains } from './lock-context.js';
import { checkReentrancy, reenter } from './reentrancy.js';
import { type Clock, type Random, systemClock, systemRandom } from './clock.js';
import { Timers } from './utils/timer-heap.js';
import { asLockError } from '../errors/lock-backend.error.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { LockNotAcquiredError } from '../errors/lock-not-acquired.error.js';
import { cameFromBody } from '../errors/lock.error.js';
import { quote } from '../errors/messages.js';
import type { EventOrigin, LockListener } from './lock-event.interface.js';
import { LockEvents } from './lock-events.js';
import { type LockInfo, report } from './inspection.js';
import { readOwner } from './lock-owner.js';
import { KeyQueue } from './local-queue.js';
import { runAsLeader, type LeaderOptions } from './run-as-leader.js';
import { closed, Lifecycle } from './lifecycle.js';
import type { OwnedLock } from './lock-handle.js';
import type { Lock } from './lock.interface.js';
import { readKeys } from './keys.js';
import type {
  AcquireOptions,
  LockKeys,
  LockManagerOptions,
  TransactionRunner,
  RunOptions,
} from './lock-options.interface.js';
import { type Defaults, type LockRequest, readDefaults, readRequest } from './options.js';
import type { Runtime } from './runtime.js';
import { Turns } from './utils/semaphore.js';
import { Unfinished } from './utils/wait-group.js';
import { acquiring, holding, type LockTrace } from './tracing.js';

const NO_OPTIONS: RunOptions = Object.freeze({});

type Body<T> = (lock: Lock) => T | PromiseLike<T>;

/**
 * Acquires, renews and releases locks on one backend. Works without Nest. In Nest, `LockService` is a lock manager.
 *
 * @throws LockConfigError if an option is wrong.
 */
export class LockManager {
  protected readonly defaults: Defaults;
  /** That of callers of `acquire` without options. Kept, so that 10,000 held locks share it. */
  private readonly acquireRequest: LockRequest;
  /** Those of `run` whose options cannot change, such as the options of a `@Locked` method. */
  private readonly runRequests = new WeakMap<RunOptions, LockRequest>();
  private readonly origin: EventOrigin;
  protected readonly runtime: Runtime;
  private readonly lifecycle: Lifecycle;
  /** A queue enters and leaves it by itself. */
  protected readonly queues = new Map<string, KeyQueue>();

  /** `dependencies` are for tests and simulations: the clock and the random numbers of this manager. */
  constructor(options: LockManagerOptions, dependencies: { readonly clock?: Clock; readonly random?: Random } = {}) {
    const { clock = systemClock, random = systemRandom } = dependencies;
    this.defaults = readDefaults(options);
    const { backend } = options;
    this.acquireRequest = readRequest({}, this.defaults, false);
    this.origin = { service: this.defaults.name, backend: backend.name };
    const context = new AsyncResource('LockManager');
    const detached = <T>(work: () => T): T => context.runInAsyncScope(work);
    const drainStart = new AbortController();
    this.runtime = {
      backend,
      clock,
      random,
      timers: new Timers(clock, detached),
      events: new LockEvents(this.origin, detached),
      turns: turnsFor(backend),
      withdrawals: turnsFor(backend),
      unfinished: new Unfinished(),
      detached,
      stage: 'open',
      closing: drainStart.signal,
      answers: 0,
      renewedAt: undefined,
      losses: [],
    };
    this.lifecycle = new Lifecycle(this.runtime, this.defaults.drainMs, this.queues, drainStart);
  }

  /** The innermost lock that the running code holds: that of a `run` body or of a `@Locked` method. undefined: none. */
  static current(): Lock | undefined {
    for (const { lock } of callChains.getStore()?.links() ?? []) if (lock !== undefined) return lock;
    return undefined;
  }

  /** Name of this manager in events. For a lock service its name, `'default'` unless it was given another. */
  get name(): string {
    return this.origin.service;
  }

  /** Whether it drains or is closed. While it drains, it still grants locks. */
  get isClosing(): boolean {
    return this.runtime.stage !== 'open';
  }

  /** Whether it grants no locks any more. */
  get isClosed(): boolean {
    return this.lifecycle.isClosed;
  }

  get backend(): LockBackend {
    return this.runtime.backend;
  }

  /**
   * Waits for a lock on one key, or on all of several keys, and returns it. The lock is renewed until you release it,
   * which `await using` does by itself. Prefer `run`: it always releases the lock, and detects a call that would wait
   * for its own caller.
   *
   * @throws LockNotAcquiredError if other callers held the lock for `waitMs`.
   * @throws LockBackendError if the backend did not answer, or the manager is closed.
   * @throws LockReentrancyError if the running code already holds the lock.
   * @throws LockConfigError if a key or an option is wrong.
   * @throws the reason of `signal` if it aborted first.
   */
  async acquire(keys: LockKeys, options?: AcquireOptions): Promise<Lock> {
    const request = options === undefined ? this.acquireRequest : readRequest(options, this.defaults, false);
    return this.begun(await this.acquireAll(readKeys(keys), request), request);
  }

  /**
   * Like `acquire`, but tries once unless `waitMs` is given, and returns null in place of LockNotAcquiredError. To wait, give
   * `waitMs`: a loop without a pause may keep the holder from running, if that is in the same process. A lock counts as taken
   * until its `release()` has resolved.
   */
  async tryAcquire(keys: LockKeys, options: AcquireOptions = {}): Promise<Lock | null> {
    try {
      const request = readRequest(options, { ...this.defaults, waitMs: 0 }, false);
      return this.begun(await this.acquireAll(readKeys(keys), request), request);
    } catch (error) {
      if (error instanceof LockNotAcquiredError) return null;
      throw error;
    }
  }

  /**
   * Runs `body` while it holds a lock on one key, or on all of several keys, and releases the lock when the body has
   * ended. An error of the body is rethrown as it is, whatever happened to the lock.
   *
   * @throws what `acquire` throws; and LockLostError if the lock was lost while the body ran, unless `onLost` is
   * `'ignore'`.
   */
  async run<T>(keys: LockKeys, body: Body<T>): Promise<T>;
  async run<T>(keys: LockKeys, options: RunOptions, body: Body<T>): Promise<T>;
  async run<T>(keys: LockKeys, first: RunOptions | Body<T> | undefined, second?: Body<T>): Promise<T> {
    const body = typeof first === 'function' ? first : second;
    const options = typeof first === 'function' || first === undefined ? NO_OPTIONS : first;
    if (typeof body !== 'function') throw new LockConfigError('run(key, options, body): body must be a function');
    const request = this.runRequests.get(options) ?? this.readRunOptions(options);
    const checkedKeys = readKeys(keys);
    const { lifecycle } = this;
    // A shutdown does not wait for a call that may wait for ever, until it has its lock.
    let calls = request.waitMs === Infinity ? undefined : lifecycle.calls.begin();
    try {
      const lock = this.begun(await this.acquireAll(checkedKeys, request), request);
      calls ??= lifecycle.calls.begin();
      if (!holding.hasSubscribers) return await this.hold(lock, request, body);
      const trace = this.traceOf(checkedKeys, request, lock);
      return await holding.tracePromise(this.hold<T>, trace, this, lock, request, body);
    } finally {
      calls?.end();
    }
  }

  /**
   * Runs `body` on one process at a time, the leader, for as long as that process lives. The next process leads right
   * after an orderly stop, and within a lease after a crash.
   *
   * `lock.signal` aborts when the leader has to stop: because the lock was lost, because `signal` aborted, or because the
   * manager is closing. It also aborts when `body` has ended. Stop your work then, and let `body` return. The next one
   * leads when it has, or when the lease has ended. After a loss, this process competes again, and may call `body` again.
   *
   * ```ts
   * await locks.runAsLeader('invoices', async (lock) => {
   *   while (!lock.signal.aborted) await sendNext();
   * });
   * ```
   *
   * Resolves when `body` returns without having been told to stop, when `signal` aborts, or when the manager closes. If the
   * backend does not answer, it tries again.
   *
   * @throws the error of `body`. @throws LockConfigError if the key or an option is wrong.
   */
  async runAsLeader(key: string, body: (lock: Lock) => unknown, options: LeaderOptions = {}): Promise<void> {
    await runAsLeader(this, this.runtime, key, body, options);
  }

  /**
   * Returns who holds the key and who waits for it. For people: it may be out of date when it arrives.
   *
   * @throws LockBackendError if the backend did not answer.
   */
  async inspect(key: string): Promise<LockInfo> {
    readKeys(key);
    const queued = await this.ask(key, () => this.backend.inspect(key));
    return report(key, queued, (id) => this.queues.get(key)?.callersBehind(id) ?? 0);
  }

  /**
   * Returns the keys that are held or waited for, in no order. With `prefix`, only those that begin with it. For
   * people: it reads all keys of the backend, which takes time, and may miss a key that was locked meanwhile or return
   * it twice.
   *
   * @throws LockBackendError if the backend did not answer.
   */
  async *list(options: { readonly prefix?: string } = {}): AsyncGenerator<string, void> {
    const { prefix = '' } = options;
    if (typeof prefix !== 'string') throw new LockConfigError('prefix must be a string');
    try {
      yield* this.backend.list({ prefix });
    } catch (error) {
      throw asLockError(error, { key: undefined, backend: this.backend.name });
    }
  }

  /**
   * Takes a claim out of the queue, even if its process is alive, and grants the next one. Use it for a holder that
   * hangs. `claim` is the name of the claim in `inspect` and in events. Returns false if it was no longer in the queue.
   *
   * A holder loses its lock. Its `signal` aborts with a LockLostError of the reason `'forced'`, at the latest with the
   * next renewal. Its code may be in the middle of a write, so the resource should refuse its fencing token, which is
   * smaller than the next one. A waiter gets LockNotAcquiredError with the reason `'forced'`.
   *
   * @throws LockConfigError if several claims of the queue have this name.
   * @throws LockBackendError if the backend did not answer. The claim may have been taken out all the same.
   */
  async forceRelease(key: string, { claim }: { readonly claim: string }): Promise<boolean> {
    readKeys(key);
    if (typeof claim !== 'string' || claim === '')
      throw new LockConfigError('claim must be the name of a claim, as inspect(key) returns it', key);
    const found = (await this.ask(key, () => this.backend.inspect(key))).filter(({ id }) => claimNameOf(id) === claim);
    const [entry] = found;
    if (entry === undefined) return false;
    if (found.length > 1) {
      throw new LockConfigError(`${found.length} claims on ${quote(key)} have the name ${quote(claim)}`, key);
    }
    const removed = await this.ask(key, () => this.backend.evict(key, entry.id));
    const { events } = this.runtime;
    if (removed && events.observed) events.emit({ type: 'forced', key, claim, owner: readOwner(entry.owner) });
    return removed;
  }

  /** Calls `listener` with every event of this manager, until the returned function is called. */
  subscribe(listener: LockListener): () => void {
    return this.runtime.events.subscribe(listener);
  }

  /**
   * Begins the shutdown. Locks are granted as before, until `close` is called and no `run` is left, or until `drainMs` is
   * over. Leaders are told to stop. Call it when your server accepts no more requests, and `close` when it has ended.
   *
   * Resolves when all calls of `run` have ended that had begun before, and `others` has settled, such as a promise that your
   * server has answered all requests. It does not wait for calls with `waitMs: Infinity` that have no lock yet.
   *
   * After `drainMs`, it resolves in any case. Then all waiters get LockBackendError, and all holders lose their locks. A
   * body must not await `drain` itself.
   *
   * `acceptMs`: for so long, your server may still get requests, in milliseconds. `drainMs` counts from then on. Default: 0.
   */
  drain(others?: Promise<unknown>, acceptMs?: number): Promise<void> {
    return this.lifecycle.drain(others, acceptMs);
  }

  /**
   * Drains, and waits for a moment in which no `run` is left, at most until `drainMs` is over. Once no body runs, callers whom
   * the backend does not answer within 1.25 s get LockBackendError. Then it takes the remaining locks from their holders
   * (their `signal` aborts), and closes the backend, unless another manager uses it.
   *
   * Keys in their `minHoldMs` stay locked until that is over, except in memory. Settles within `drainMs` and three seconds,
   * even if the backend is dead, and then within four seconds if no body runs.
   */
  close(): Promise<void> {
    return this.lifecycle.close();
  }

  private readRunOptions(options: RunOptions): LockRequest {
    const request = readRequest(options, this.defaults, true);
    if (request.transaction && this.defaults.transactions === undefined) {
      throw new LockConfigError(
        'transaction: true needs the option transactions of LockModule, such as new FencedTransactions({ … }) of ' +
          'nestjs-locked/transactions',
      );
    }
    if (Object.isFrozen(options)) this.runRequests.set(options, request);
    return request;
  }

  private async hold<T>(lock: OwnedLock, request: LockRequest, body: Body<T>): Promise<T> {
    const { backend } = this.runtime;
    while (lock.leftMs === 0) await confirmHeld(this.runtime, lock, request);
    const { transactions } = this.defaults;
    const { minHoldMs, transaction } = request;
    // The lock that a nested call enters again has a `minHoldMs` of its own.
    if (minHoldMs > 0 && !lock.isReentered) lock.keep(minHoldMs);
    const work = transaction && transactions !== undefined ? inTransaction(transactions, body) : body;
    const callChain = new CallChain(backend, lock, callChains.getStore());
    let value: T;
    const bodies = this.lifecycle.bodies.begin();
    try {
      value = await callChains.run(callChain, start<T>, work, lock);
    } catch (error) {
      cameFromBody(error);
      throw error;
    } finally {
      bodies.end();
      // If the lock was held until now for certain, the caller learns nothing new from the answer to its release.
      if (backend.flushesReleases === true && lock.isCertain) void lock.release();
      else await lock.release();
      callChain.end();
    }
    // A lock that is lost after the commit changes nothing. Before that, the transaction is rolled back.
    if (lock.loss !== undefined && request.onLost === 'throw' && !transaction) throw lock.loss;
    return value;
  }

  private acquireAll(keys: readonly string[], request: LockRequest): Promise<OwnedLock> {
    if (!acquiring.hasSubscribers) return this.acquireInCallChain(keys, request);
    // Async, because Node does not tell all subscribers of an error that is thrown at once.
    return acquiring.tracePromise(async () => this.acquireInCallChain(keys, request), this.traceOf(keys, request));
  }

  /** Returns a lock that was acquired, after the start of its `maxHoldMs`. @throws the reason of `signal` if it has aborted. */
  private begun(lock: OwnedLock, { maxHoldMs, signal }: LockRequest): OwnedLock {
    if (signal?.aborted) {
      // The listeners of one signal are called one by one, and another one may have released the lock to this caller.
      void lock.release();
      throw signal.reason;
    }
    if (maxHoldMs !== Infinity && !lock.isReentered) lock.limit(maxHoldMs);
    return lock;
  }

  private traceOf(keys: readonly string[], { operation }: LockRequest, lock?: Lock): LockTrace {
    return { keys, operation, ...(lock !== undefined && { lock }), ...this.origin };
  }

  private acquireInCallChain(keys: readonly string[], request: LockRequest): Promise<OwnedLock> {
    const { runtime } = this;
    const { transactions } = this.defaults;
    const { reentrant } = request;
    const current = callChains.getStore();
    for (const key of keys) {
      const outer = current?.holding(runtime.backend, key);
      if (outer === undefined) transactions?.assertNotInTransaction(key);
      else if (reentrant !== 'wait') checkReentrancy(outer, key, request, reentrant);
    }
    // A call that waits until its caller has ended is a caller like any other.
    const callChain = reentrant === 'wait' ? undefined : current;
    if (keys.length === 1) return this.acquireOne(callChain, keys[0]!, request);
    // While the call waits for the next key, its report shows that it holds the ones before.
    let held = callChain;
    return acquireInOrder(runtime, keys, request, async (key, each) => {
      const lock = await this.acquireOne(held, key, each);
      held = new CallChain(runtime.backend, lock, held);
      return lock;
    });
  }

  private acquireOne(callChain: CallChain | undefined, key: string, request: LockRequest): Promise<OwnedLock> {
    const { runtime } = this;
    // After a pause of the process, overdue timers tell first who still holds the key. They may empty its queue.
    if (this.queues.has(key)) runtime.timers.catchUp();
    request.signal?.throwIfAborted();
    if (runtime.stage !== 'open' && this.isClosed) throw closed(key);
    const outer = callChain?.holding(this.backend, key);
    if (outer !== undefined) return reenter(runtime, outer, key, request);
    const queue = this.queues.get(key) ?? new KeyQueue(runtime, this.defaults, key, this.queues);
    return new Promise((resolve, reject) => queue.join(request, callChain, resolve, reject));
  }

  private async ask<T>(key: string, question: () => Promise<T>): Promise<T> {
    try {
      return await question();
    } catch (error) {
      throw asLockError(error, { key, backend: this.backend.name });
    }
  }
}

/** Returns the inside of a lock manager, for the parts of this package that are built on it. */
export function runtimeOf(locks: LockManager): Runtime {
  return locks['runtime'];
}

function turnsFor({ maxConcurrentAttempts: maxAttempts }: LockBackend): Turns | undefined {
  return maxAttempts === undefined ? undefined : new Turns(maxAttempts);
}

function inTransaction<T>(transactions: TransactionRunner, body: Body<T>): Body<T> {
  return (lock) => transactions.run(lock, async () => body(lock));
}

/** Runs the body. A lazy result, such as that of a query builder, starts at once: awaited later, it would run unlocked. */
function start<T>(body: Body<T>, lock: Lock): T | PromiseLike<T> {
  const result = body(lock);
  const { then } = (result ?? {}) as Partial<PromiseLike<T>>;
  if (typeof then !== 'function' || Object.getPrototypeOf(result) === Promise.prototype) return result;
  return new Promise(then.bind(result) as ConstructorParameters<typeof Promise<T>>[0]);
}
