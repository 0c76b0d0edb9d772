import { type LockEvent, LockManager, type LockManagerOptions } from '../../lib/core/index.js';
import type {
  MaybePromise,
  BackendClaim,
  ClaimRequest,
  LockBackend,
  QueueEntry,
} from '../../lib/core/lock-backend.interface.js';
import { MemoryBackend } from '../../lib/backends/memory/index.js';
import { createSeededRandom } from './seeded-random.js';
import { VirtualClock } from './virtual-clock.js';

type Call = 'attempt' | 'renew' | 'withdraw';

/**
 * What happens to a call. 'reply lost' and 'hangs' execute the call, which then rejects or never settles. 'not sent'
 * rejects without executing the call. A promise delays the answer until it resolves.
 */
export type Fate = 'answered' | Promise<void> | 'reply lost' | 'not sent' | 'hangs';

/** A real backend behind an unreliable network. Decides the fate of each call, and records the calls. */
export class Network implements LockBackend {
  readonly name = 'memory';
  readonly calls: Call[] = [];
  /** Returns the fate of a call. */
  fate: (call: Call) => Fate = () => 'answered';
  /** Whether notifications arrive. */
  notifications = true;

  constructor(private readonly behind: LockBackend) {}

  claim(request: ClaimRequest): BackendClaim {
    const claim = this.behind.claim(request);
    return {
      attempt: (options) => this.send('attempt', () => claim.attempt(options)),
      renew: (leaseMs) => this.send('renew', () => claim.renew(leaseMs)),
      withdraw: () => this.send('withdraw', () => claim.withdraw()),
      watch: (notify) => claim.watch!((status) => this.notifications && notify(status)),
    };
  }

  inspect(key: string): Promise<readonly QueueEntry[]> {
    return this.behind.inspect(key);
  }

  list(options?: { readonly prefix?: string }): AsyncIterable<string> {
    return this.behind.list(options);
  }

  evict(key: string, id: string): Promise<boolean> {
    return this.behind.evict(key, id);
  }

  count(call: Call): number {
    return this.calls.filter((each) => each === call).length;
  }

  private async send<T>(call: Call, execute: () => MaybePromise<T>): Promise<T> {
    this.calls.push(call);
    const fate = this.fate(call);
    if (fate === 'not sent') throw new Error('connection refused');
    const answer = await execute();
    if (fate instanceof Promise) await fate;
    if (fate === 'reply lost') throw new Error('connection reset');
    if (fate === 'hangs') return new Promise<T>(() => undefined);
    return answer;
  }
}

/** A memory backend on a virtual clock. Each process has a lock manager behind a network of its own. */
export class World {
  readonly clock = new VirtualClock();
  readonly random = createSeededRandom();
  readonly memory = new MemoryBackend({ clock: this.clock, expires: true });

  process(options: Partial<LockManagerOptions> = {}): Process {
    const network = new Network(this.memory);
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
  async vanish(key: string): Promise<void> {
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
export function endLoops(world: World): { readonly readings: number } {
  const counted = { readings: 0 };
  const now = world.clock.now.bind(world.clock);
  world.clock.now = () => {
    if ((counted.readings += 1) > 20_000) throw new Error('endless loop');
    return now();
  };
  return counted;
}

/** How much a manager keeps in memory for its callers. */
export interface Remains {
  readonly timers: number;
  readonly queues: number;
  readonly runs: number;
  readonly unfinished: number;
}

export const NOTHING: Remains = { timers: 0, queues: 0, runs: 0, unfinished: 0 };

/** Returns how much a manager keeps in memory. Equals NOTHING once no caller holds a lock or waits for one. */
export function remains(locks: LockManager): Remains {
  const { runtime, queues, lifecycle } = locks as unknown as Internals;
  return {
    timers: runtime.timers.heap.filter(({ callback }) => callback !== undefined).length,
    queues: queues.size,
    runs: lifecycle.calls.count,
    unfinished: runtime.pendingWork.count,
  };
}

interface Internals {
  readonly runtime: {
    readonly timers: { readonly heap: readonly { readonly callback: unknown }[] };
    readonly pendingWork: { readonly count: number };
  };
  readonly queues: ReadonlyMap<string, unknown>;
  readonly lifecycle: { readonly calls: { readonly count: number } };
}

export interface Process {
  readonly locks: LockManager;
  readonly network: Network;
  readonly events: LockEvent[];
}

/** Returns an object that shows the present state of the promise. */
export function outcome<T>(promise: Promise<T>): {
  state: 'pending' | 'fulfilled' | 'rejected';
  value?: T;
  error?: unknown;
} {
  const result: ReturnType<typeof outcome<T>> = { state: 'pending' };
  promise.then(
    (value) => Object.assign(result, { state: 'fulfilled', value }),
    (error: unknown) => Object.assign(result, { state: 'rejected', error }),
  );
  return result;
}
