import type {
  MaybePromise,
  BackendClaim,
  ClaimRequest,
  ClaimStatus,
  LockBackend,
  QueueEntry,
  ReservationRequest,
  ReservationResponse,
} from '../../../lib/core/contract/lock-backend.interface.js';
import { type LockEvent, LockManager, type LockManagerOptions } from '../../../lib/core/index.js';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import { createRepeatableRandom } from '../time/repeatable-random.js';
import { VirtualClock } from '../time/virtual-clock.js';

type Call = 'attempt' | 'renew' | 'withdraw' | 'updateReservation';

/**
 * What happens to a call. 'reply lost' and 'hangs' execute the call, which then rejects or never settles. 'not sent'
 * rejects without executing the call. A promise delays the answer until it resolves.
 */
export type Fault = 'none' | Promise<void> | 'reply lost' | 'not sent' | 'hangs';

const REFUSED: ClaimStatus = { held: false, ahead: 0, retryAfterMs: 1_000 };

/** A real backend behind an unreliable network. Injects a fault into the calls that a test selects, and records all. */
export class FaultyNetwork implements LockBackend {
  readonly name = 'memory';
  readonly calls: Call[] = [];
  /** Returns the fault to inject into a call, or 'none'. */
  fault: (call: Call, key: string) => Fault = () => 'none';
  /** Whether notifications arrive. */
  notifications = true;
  hasSessions = false;
  acceptsLateRenewals = false;
  acceptsChains = false;
  /** Exists only if the real backend has reservations. */
  readonly updateReservation?: (request: ReservationRequest) => Promise<ReservationResponse>;
  private readonly grantedIds = new Set<string>();

  constructor(private readonly delegate: LockBackend) {
    const update = delegate.updateReservation?.bind(delegate);
    if (update !== undefined)
      this.updateReservation = (request) => this.send('updateReservation', request.key, () => update(request));
  }

  /** The calls of records get no faults. */
  get records(): LockBackend['records'] {
    return this.delegate.records;
  }

  claim(request: ClaimRequest): BackendClaim {
    const { after, id, key } = request;
    const claim = this.delegate.claim(request);
    let attempts = 0;
    const attempt: BackendClaim['attempt'] = (options) => {
      attempts += 1;
      if (attempts === 1 && after !== undefined && !this.grantedIds.has(after.id)) return REFUSED;
      const status = claim.attempt(options);
      if (this.acceptsChains && 'held' in status && status.held) this.grantedIds.add(id);
      return status;
    };
    return {
      attempt: (options) => this.send('attempt', key, () => attempt(options)),
      renew: (leaseMs) => this.send('renew', key, () => claim.renew(leaseMs)),
      withdraw: () => this.send('withdraw', key, () => claim.withdraw()),
      watch: (notify) => claim.watch!((status) => this.notifications && notify(status)),
    };
  }

  inspect(key: string): Promise<readonly QueueEntry[]> {
    return this.delegate.inspect(key);
  }

  list(options?: { readonly prefix?: string }): AsyncIterable<string> {
    return this.delegate.list(options);
  }

  evict(key: string, id: string): Promise<boolean> {
    return this.delegate.evict(key, id);
  }

  count(call: Call): number {
    return this.calls.filter((each) => each === call).length;
  }

  private async send<T>(call: Call, key: string, execute: () => MaybePromise<T>): Promise<T> {
    this.calls.push(call);
    const fault = this.fault(call, key);
    if (fault === 'not sent') throw new Error('connection refused');
    const response = await execute();
    if (fault instanceof Promise) await fault;
    if (fault === 'reply lost') throw new Error('connection reset');
    if (fault === 'hangs') return new Promise<T>(() => undefined);
    return response;
  }
}

/** A memory backend on a virtual clock. Each process has a lock manager behind a network of its own. */
export class TestCluster {
  readonly clock = new VirtualClock();
  readonly random = createRepeatableRandom();
  readonly memory = new MemoryBackend({ clock: this.clock, expires: true });

  process(options: Partial<LockManagerOptions> = {}): ClusterProcess {
    const network = new FaultyNetwork(this.memory);
    const locks = new LockManager({ backend: network, ...options }, { clock: this.clock, random: this.random });
    const events: LockEvent[] = [];
    locks.subscribe((event) => events.push(event));
    return { locks, network, events };
  }

  /** Returns how many claims of all processes are in the queue of a key. */
  async queueLength(key: string): Promise<number> {
    return (await this.memory.inspect(key)).length;
  }

  /** Removes all claims from the queue of a key, as a failover that loses data does. */
  async dropQueue(key: string): Promise<void> {
    for (const { id, maxHolders } of await this.memory.inspect(key)) {
      await this.memory.claim({ key, id, maxHolders, leaseMs: 1_000 }).withdraw();
    }
  }

  /** Resolves after this many milliseconds of virtual time. */
  after(ms: number): Promise<void> {
    return new Promise((resolve) => void this.clock.setTimeout(resolve, ms));
  }
}

/**
 * Ends a loop that never lets time pass, after 20,000 readings of the clock. Otherwise the test would hang for ever.
 * Returns how many there were so far.
 */
export function failOnEndlessLoop(world: TestCluster): { readonly readings: number } {
  const counted = { readings: 0 };
  const now = world.clock.now.bind(world.clock);
  world.clock.now = () => {
    if ((counted.readings += 1) > 20_000) throw new Error('endless loop');
    return now();
  };
  return counted;
}

/** How much a manager keeps in memory for its callers. */
export interface RetainedState {
  readonly timers: number;
  readonly queues: number;
  readonly runs: number;
  readonly unfinished: number;
}

export const NO_RETAINED_STATE: RetainedState = { timers: 0, queues: 0, runs: 0, unfinished: 0 };

/** Returns how much a manager keeps in memory. Equals NO_RETAINED_STATE once no caller holds or waits. */
export function getRetainedState(locks: LockManager): RetainedState {
  const { runtime, queues, lifecycle } = locks as unknown as Internals;
  return {
    timers: runtime.timers.heap.filter(({ callback }) => callback !== undefined).length,
    queues: queues.size,
    runs: lifecycle.calls.count,
    unfinished: runtime.pendingWrites.count,
  };
}

interface Internals {
  readonly runtime: {
    readonly timers: { readonly heap: readonly { readonly callback: unknown }[] };
    readonly pendingWrites: { readonly count: number };
  };
  readonly queues: ReadonlyMap<string, unknown>;
  readonly lifecycle: { readonly calls: { readonly count: number } };
}

export interface ClusterProcess {
  readonly locks: LockManager;
  readonly network: FaultyNetwork;
  readonly events: LockEvent[];
}

/** Returns an object that shows the present state of the promise. */
export function trackPromise<T>(promise: Promise<T>): {
  state: 'pending' | 'fulfilled' | 'rejected';
  value?: T;
  error?: unknown;
} {
  const result: ReturnType<typeof trackPromise<T>> = { state: 'pending' };
  promise.then(
    (value) => Object.assign(result, { state: 'fulfilled', value }),
    (error: unknown) => Object.assign(result, { state: 'rejected', error }),
  );
  return result;
}
