import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { MaybePromise, ClaimRequest, LockBackend, QueueEntry } from '../../core/lock-backend.interface.js';
import { type Clock, systemClock } from '../../core/clock.js';
import { isForcedRelease } from '../../errors/lock-lost.error.js';
import type { BackendFixture } from './backend-fixture.interface.js';
import { type CaseTimes, caseTimes } from './timeouts.js';
import { CheckedClaim } from './checked-claim.js';
import type { MutexMode } from './mutex-modes.js';
import { DelayMeter } from './delay-meter.js';

/** Makes the keys and ids of this process different from those of others that run the suite on the same store. */
const PROCESS = randomUUID().slice(0, 8);
let trials = 0;
/** A call that rejects after so many milliseconds may have timed out, which the contract of `LockBackend` allows. */
const TIMED_OUT_MS = 990;

/**
 * One run of one case. Gives the case its keys, clients and claims. At the end, it cleans up and asserts that nothing
 * is left in the store.
 */
export class Trial implements CaseTimes {
  readonly leaseMs: number;
  readonly steadyMs: number;
  readonly patienceMs: number;
  readonly limitMs: number;
  readonly longMs: number;
  readonly delays: DelayMeter;
  protected readonly clock: Clock;
  private readonly name = `${PROCESS}-${(trials += 1)}`;
  private names = 0;
  private over = false;
  /** The keys of the case, with the ids of their bystanders. */
  private readonly keys = new Map<string, ReadonlySet<string>>();
  private readonly backends = new Set<LockBackend>();
  /** Clients with a short session. Their calls reject if a pause of the process ends it. */
  private readonly shortSessions = new Set<LockBackend>();
  private readonly claims: CheckedClaim[] = [];
  /** Functions that restore the connections of silent clients. */
  private readonly silent = new Set<() => Promise<void>>();
  private observer: Promise<LockBackend> | undefined;

  constructor(
    readonly fixture: BackendFixture,
    /** The mode of this run, for cases that run in every mode that behaves like a mutex. */
    readonly mutex: MutexMode,
    /** All trials that use the store now. A test runner may run cases concurrently. */
    private readonly running: Set<Trial>,
    /** Makes `leaseMs` so many times as long as the lease of the fixture. */
    leaseFactor = 1,
  ) {
    running.add(this);
    const { leaseMs, steadyMs, patienceMs, limitMs, longMs } = caseTimes(fixture);
    this.leaseMs = leaseFactor * leaseMs;
    this.steadyMs = steadyMs;
    this.patienceMs = patienceMs;
    this.limitMs = limitMs;
    this.longMs = longMs;
    this.clock = fixture.clock ?? systemClock;
    this.delays = new DelayMeter(this.clock);
  }

  // Time

  now(): number {
    return this.clock.now();
  }

  /** Rejects after the end of the trial, so that a case that has timed out does not go on. */
  async sleep(forMs: number): Promise<void> {
    await new Promise<void>((resolve) => void this.clock.setTimeout(resolve, forMs));
    if (this.over) throw new Error('the case is over');
  }

  /** Repeats `read` until it returns the expected value. Fails if that takes longer than `withinMs`. */
  async becomes<T>(expected: T, read: () => T | Promise<T>, what: string, withinMs = this.patienceMs): Promise<void> {
    const deadline = this.now() + withinMs;
    let pauseMs = 5;
    for (let actual = await read(); !isDeepStrictEqual(actual, expected); actual = await read()) {
      if (this.now() >= deadline) assert.deepEqual(actual, expected, `${what}, after ${withinMs} ms`);
      await this.sleep(pauseMs);
      pauseMs = Math.min(100, pauseMs * 1.5);
    }
  }

  async becomesTrue(what: string, read: () => boolean | Promise<boolean>, withinMs?: number): Promise<void> {
    await this.becomes(true, read, what, withinMs);
  }

  /**
   * Returns the promise, to be awaited later. If the case fails before that, a rejection is not reported as unhandled.
   */
  inBackground<T>(promise: Promise<T>): Promise<T> {
    promise.catch(() => undefined);
    return promise;
  }

  // Keys

  /** Returns a new key. No other trial uses it. */
  key(): string {
    return this.exactKey(this.newName('key'));
  }

  /** Returns the given key unchanged. The trial checks at its end that the queue of the key is empty. */
  exactKey(key: string): string {
    if (!this.keys.has(key)) this.keys.set(key, new Set());
    return key;
  }

  /** Returns a new key that has room for one more holder in the mode of this run. */
  async mutexKey(): Promise<string> {
    const key = this.key();
    if (this.mutex.taken === 0) return key;
    const backend = await this.connect();
    const ids = new Set<string>();
    this.keys.set(key, ids);
    for (let taken = 0; taken < this.mutex.taken; taken += 1) {
      const bystander = this.claim(backend, key);
      await bystander.holds();
      ids.add(bystander.id);
    }
    return key;
  }

  /** Returns how many bystanders the key has. A bystander is a claim that holds the key during the whole case. */
  bystanders(key: string): number {
    return this.keys.get(key)?.size ?? 0;
  }

  // Clients and claims

  /** Returns a new client for claims with this lease. Default: for claims that do not expire during the case. */
  async connect(leaseMs = this.longMs): Promise<LockBackend> {
    const backend = await this.open(leaseMs);
    this.backends.add(backend);
    if (this.fixture.partition !== undefined && leaseMs < this.steadyMs) this.shortSessions.add(backend);
    return backend;
  }

  async connectTwo(): Promise<[LockBackend, LockBackend]> {
    return [await this.connect(), await this.connect()];
  }

  /** Returns a client that has already held the key, so that no lease has to last while it connects. */
  async connectTo(key: string, leaseMs?: number): Promise<LockBackend> {
    const client = await this.connect(leaseMs);
    const claim = this.claim(client, key);
    await claim.holds();
    await claim.withdraws();
    return client;
  }

  /** Creates a claim. Default: in the mode of this run, with a lease that does not end during the case. */
  claim(
    backend: LockBackend,
    key: string,
    {
      maxHolders = this.mutex.maxHolders,
      leaseMs = this.longMs,
      id = this.newName('claim'),
      ...options
    }: Partial<ClaimRequest> = {},
  ): CheckedClaim {
    const request = { ...options, key, id, maxHolders, leaseMs };
    const claim = new CheckedClaim(this, request, backend.claim(request), this.shortSessions.has(backend));
    this.claims.push(claim);
    return claim;
  }

  /**
   * Cuts the connection of a client, as if its process were stopped. The resolved function restores it. Until then, the
   * case must not use the claims of this client.
   */
  async silence(backend: LockBackend): Promise<() => Promise<void>> {
    const reconnect = await this.fixture.partition?.(backend);
    const reconnectOnce = async (): Promise<void> => {
      if (this.silent.delete(reconnectOnce)) await reconnect?.();
    };
    this.silent.add(reconnectOnce);
    return reconnectOnce;
  }

  /**
   * Returns the answer of a call to the backend. A rejection fails the case, unless `mayReject` or the fixture
   * allows it, or the call may have timed out. Then the call is repeated.
   */
  async untilAnswered<T>(
    call: () => MaybePromise<T>,
    mayReject = false,
  ): Promise<{ readonly answer: T; readonly repeated: boolean }> {
    let isRepeatable = mayReject || this.fixture.mayReject === true;
    for (let failures = 0; ; failures += 1) {
      const sentAt = this.now();
      try {
        return { answer: await call(), repeated: failures > 0 };
      } catch (error) {
        isRepeatable ||= this.now() - sentAt >= TIMED_OUT_MS;
        if (!isRepeatable || failures === 100 || isForcedRelease(error)) throw error;
      } finally {
        this.delays.recordSince(sentAt);
      }
      await this.sleep(5);
    }
  }

  // Queues

  /** Returns the queue of a key without its bystanders. Reads it with a client that has no claims. */
  async queue(key: string): Promise<readonly QueueEntry[]> {
    this.observer ??= this.connect();
    const observer = await this.observer;
    const { answer } = await this.untilAnswered(() => observer.inspect(key));
    return answer.filter(({ id }) => this.keys.get(key)?.has(id) !== true);
  }

  /** Returns the keys that have a queue now. */
  async list(client: LockBackend, prefix?: string): Promise<ReadonlySet<string>> {
    const { answer } = await this.untilAnswered(async () => {
      const keys = new Set<string>();
      for await (const key of client.list(prefix === undefined ? {} : { prefix })) keys.add(key);
      return keys;
    });
    return answer;
  }

  /** Waits until the queue has exactly these claims, in this order. */
  async queueIs(key: string, ...claims: readonly CheckedClaim[]): Promise<void> {
    const expected = claims.map(({ id }) => id);
    await this.becomes(expected, async () => (await this.queue(key)).map(({ id }) => id), 'the claims in the queue');
  }

  /** Waits until the queue has this number of holders and waiters. */
  async queueHas(key: string, expected: { readonly holders: number; readonly waiters: number }): Promise<void> {
    const count = async (): Promise<typeof expected> => {
      const queue = await this.queue(key);
      const holders = queue.filter(({ held }) => held).length;
      return { holders, waiters: queue.length - holders };
    };
    await this.becomes(expected, count, `the queue of key ${JSON.stringify(key)}`);
  }

  // The end of the trial

  /** Withdraws all claims and closes all clients. Asserts that nothing is left in the store. */
  async end(): Promise<void> {
    try {
      await this.cleanUp();
      for (const key of this.keys.keys()) {
        this.keys.set(key, new Set());
        await this.queueHas(key, { holders: 0, waiters: 0 });
      }
      this.running.delete(this);
      await this.becomes(0, () => this.residue(), 'number of records left in the store');
    } finally {
      this.running.delete(this);
      this.over = true;
      await Promise.allSettled([...this.backends].map(async (backend) => backend.close?.()));
    }
  }

  /** Returns 0 while other trials run, because their records are no residue. The last trial counts for all. */
  private async residue(): Promise<number> {
    return this.running.size === 0 ? ((await this.fixture.countLeftovers?.()) ?? 0) : 0;
  }

  protected async cleanUp(): Promise<void> {
    for (const reconnect of [...this.silent]) await reconnect();
    for (const claim of this.claims) await claim.cleanUp();
  }

  /** Returns a new client that the caller closes. */
  protected async open(leaseMs: number): Promise<LockBackend> {
    return this.fixture.connect({ leaseMs });
  }

  /** Returns a name that no other key, claim or manager has, in any process. */
  protected newName(kind: string): string {
    return `${this.name}-${kind}-${(this.names += 1)}`;
  }
}
