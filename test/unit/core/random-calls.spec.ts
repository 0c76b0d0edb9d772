import { inspect, isDeepStrictEqual } from 'node:util';
import { expect, it } from '@jest/globals';
import {
  type Lock,
  LockBackendError,
  type LockEvent,
  type LockLostError,
  LockManager,
  type LockMode,
  type LossReason,
  type RunOptions,
} from '../../../lib/core/index.js';
import { SeededRandom } from '../../simulation/kernel/seeded-random.js';
import {
  failOnEndlessLoop,
  type Fault,
  FaultyNetwork,
  NO_RETAINED_STATE,
  trackPromise,
  getRetainedState,
  TestCluster,
} from '../../support/backends/test-cluster.js';
import { flushPromises } from '../../support/time/virtual-clock.js';

/** What fails during a run. */
const FAULTS = ['none', 'network', 'network and clocks'] as const;
type Faults = (typeof FAULTS)[number];

/** A failure names its seed. To repeat that run alone, set both numbers to the seed. */
const SEEDS = { first: 1, last: 100 };

/** In this order, so that callers of both do not wait for each other. */
const KEYS = ['a', 'b'];
const DRAIN_MS = 3_000;
/** How much later than `waitMs` a caller may be rejected: `backendTimeoutMs`, and the time to see that it is over. */
const LATEST_REJECTION_MS = 1_400;
/** After these losses, other bodies of the process may start while the one that lost its lock runs on. */
const GIVEN_UP: readonly LossReason[] = ['max-hold', 'closed', 'released'];

it.each(FAULTS)('random calls on two lock managers get what was promised (faults: %s)', async (faults) => {
  for (let seed = SEEDS.first; seed <= SEEDS.last; seed += 1) {
    const problems = await new RandomRun(seed, faults).play().catch((error: unknown) => [inspect(error)]);
    expect({ seed, problems }).toEqual({ seed, problems: [] });
  }
});

interface Process {
  readonly name: string;
  readonly locks: LockManager;
  /** When its shutdown rejects all callers. */
  drainedAt: number;
}

/** A part of a body that works under a lock. */
interface Work {
  readonly name: string;
  readonly process: Process;
  readonly lock: Lock;
  readonly options: RunOptions;
}

/** Calls on two lock managers of one backend. The seed decides everything that happens. */
class RandomRun {
  private readonly rng: SeededRandom;
  private readonly world = new TestCluster();
  private readonly leaseMs: number;
  private readonly processes: readonly Process[];
  private readonly atWork = new Set<Work>();
  private readonly calls: { readonly name: string; readonly result: { readonly state: string } }[] = [];
  private readonly problems: string[] = [];
  private isFaulty: boolean;
  /** For how long the event loop was blocked. No deadline counts this time. */
  private stalledMs = 0;

  constructor(
    seed: number,
    private readonly faults: Faults,
  ) {
    this.rng = new SeededRandom(seed);
    this.isFaulty = faults !== 'none';
    this.leaseMs = this.rng.oneOf(500, 1_000, 10_000);
    this.processes = ['one', 'two'].map((name) => this.startProcess(name));
    failOnEndlessLoop(this.world);
  }

  /** Returns the promises that were broken. */
  async play(): Promise<readonly string[]> {
    const { rng, world } = this;
    for (let left = 5 + rng.below(40); left > 0; left -= 1) {
      const process = rng.oneOf(...this.processes);
      if (rng.chance(0.1)) this.lead(process);
      else void this.run(process, rng.oneOf(['a'], ['a'], ['b'], ['b'], KEYS), this.randomOptions());
      if (rng.chance(0.7)) await world.clock.advance(rng.fraction() * rng.oneOf(1, 10, 100));
      await this.disturb();
    }
    this.isFaulty = false;
    if (rng.chance(0.3)) await this.close(this.processes[0]!);
    await world.clock.advance(150_000);
    await this.checkEnd();
    return this.problems;
  }

  private startProcess(name: string): Process {
    const { rng, faults, leaseMs, world } = this;
    const network = new FaultyNetwork(world.memory);
    const latencyMs = rng.oneOf(0, 1, 5, 20);
    network.fault = () => this.randomFate(latencyMs);
    network.notifications = rng.chance(0.7);
    const maxConcurrentAttempts = rng.oneOf(undefined, undefined, 1, 2);
    if (maxConcurrentAttempts !== undefined) Object.assign(network, { maxConcurrentAttempts });
    // The backend in memory answers at once, and not with a promise.
    const backend = rng.chance(0.3) ? world.memory : network;
    const random = { id: () => `${name} ${rng.fraction()}`, fraction: () => rng.fraction() };
    const options = { backend, leaseMs, maxLocalHandOffs: rng.oneOf(0, 1, 16), drainMs: DRAIN_MS };
    const locks = new LockManager(options, { clock: world.clock, random });
    if (faults === 'none') locks.subscribe((event) => this.checkEvent(name, event));
    return { name, locks, drainedAt: Infinity };
  }

  private randomFate(latencyMs: number): Fault {
    const { rng, world } = this;
    if (this.isFaulty && rng.chance(0.08)) return rng.oneOf('reply lost', 'not sent', 'hangs');
    if (this.isFaulty && rng.chance(0.03)) return world.after(rng.fraction() * 2_000);
    return latencyMs === 0 ? 'none' : world.after(rng.fraction() * latencyMs);
  }

  private randomOptions(): RunOptions {
    const { rng } = this;
    return {
      mode: rng.oneOf<LockMode>('exclusive', 'exclusive', 'shared', { limit: 2 }, { limit: 3 }),
      waitMs: rng.oneOf(0, 50, 500, 3_000, 20_000, Infinity),
      ...(rng.chance(0.2) && { signal: this.abortWithin(400) }),
      ...(rng.chance(0.1) && { minHoldMs: 50 }),
      ...(rng.chance(0.1) && { maxHoldMs: rng.oneOf(40, 300) }),
      onLost: 'ignore',
    };
  }

  private abortWithin(ms: number): AbortSignal {
    const stop = new AbortController();
    void this.world.after(this.rng.fraction() * ms).then(() => stop.abort());
    return stop.signal;
  }

  /** Lets a process compete to be the leader for up to two seconds. */
  private lead(process: Process): void {
    const { rng, world } = this;
    const key = rng.oneOf(...KEYS);
    const body = async (lock: Lock): Promise<void> => {
      const endWork = this.beginWork({ name, process, lock, options: {} });
      while (!lock.signal.aborted && rng.chance(0.9)) await world.after(20);
      endWork();
      if (rng.chance(0.2)) await lock.release();
    };
    const name = this.nameOf(process, `lead ${key}`);
    const leading = process.locks.runAsLeader(key, { signal: this.abortWithin(2_000) }, body);
    this.calls.push({ name, result: trackPromise(leading) });
    leading.catch((error: unknown) => this.problems.push(`${name} failed: ${String(error)}`));
  }

  /** Runs a body that works for a while, and then makes nested calls. Resolves when the call has settled. */
  private async run(process: Process, keys: readonly string[], options: RunOptions, depth = 0): Promise<void> {
    const { rng, world } = this;
    const name = this.nameOf(process, `run ${keys.join('+')} ${inspect(options, { breakLength: Infinity })}`);
    let dueAt = this.countedTime() + options.waitMs!;
    options.signal?.addEventListener('abort', () => (dueAt = Math.min(dueAt, this.countedTime())));
    let hasBegun = false;
    const body = async (lock: Lock): Promise<void> => {
      hasBegun = true;
      if (!lock.held) this.problems.push(`${name} began without its lock`);
      const endWork = this.beginWork({ name, process, lock, options });
      await world.after(rng.oneOf(0, 1, 10, 60, 200, 1_500));
      endWork();
      if (depth < 3 && rng.chance(0.3)) await this.runNested(process, keys, options, depth + 1);
    };
    const running = process.locks.run(keys, options, body);
    this.calls.push({ name, result: trackPromise(running) });
    try {
      await running;
    } catch (error) {
      const lateMs = this.countedTime() - dueAt;
      if (lateMs > LATEST_REJECTION_MS) this.problems.push(`${name} was rejected ${lateMs} ms late: ${String(error)}`);
      // A shutdown serves only callers who do not wait for ever.
      const servedUntil = options.waitMs === Infinity ? process.drainedAt - DRAIN_MS : process.drainedAt;
      const isServed = this.faults === 'none' && world.clock.now() < servedUntil;
      if (isServed && error instanceof LockBackendError) this.problems.push(`${name} failed: ${String(error)}`);
      if (hasBegun) this.problems.push(`${name} was rejected after its body had begun: ${String(error)}`);
    }
  }

  /** The calling body does nothing until those have ended that it awaits. So each of them may work in its place. */
  private async runNested(process: Process, outer: readonly string[], { mode, maxHoldMs }: RunOptions, depth: number) {
    const { rng } = this;
    const awaited: Promise<void>[] = [];
    for (let left = 1 + rng.below(3); left > 0; left -= 1) {
      const keys = outer.includes('a') ? rng.oneOf(['a'], ['a'], ['b'], KEYS) : ['b'];
      const reentrant = rng.oneOf<true | 'wait'>(true, true, true, 'wait');
      const waitMs = rng.oneOf(0, 20, 500, 5_000);
      const call = this.run(process, keys, { ...this.randomOptions(), mode, maxHoldMs, reentrant, waitMs }, depth);
      if (reentrant === true && rng.chance(0.8)) awaited.push(call);
    }
    await Promise.all(awaited);
  }

  private async disturb(): Promise<void> {
    const { rng, faults, leaseMs, world } = this;
    if (faults !== 'none' && rng.chance(0.05)) await world.dropQueue(rng.oneOf(...KEYS));
    if (faults !== 'network and clocks') return;
    if (rng.chance(0.04)) {
      const ms = rng.fraction() * 2 * leaseMs;
      this.stalledMs += ms;
      world.clock.stall(ms);
    }
    // The wall clock may also be set back.
    if (rng.chance(0.04)) world.clock.suspend((rng.fraction() - 0.3) * 2 * leaseMs);
  }

  private async close(process: Process): Promise<void> {
    process.drainedAt = this.world.clock.now() + DRAIN_MS;
    const { locks } = process;
    const closing = trackPromise(this.rng.chance(0.5) ? locks.close() : locks.drain().then(() => locks.close()));
    await this.world.clock.advance(DRAIN_MS + 3_000);
    if (closing.state !== 'fulfilled') this.problems.push(`close is ${closing.state}`);
  }

  /** Checks that a body may work beside the others. Returns how to end its work. */
  private beginWork(work: Work): () => void {
    for (const key of work.lock.keys) {
      const others = [...this.atWork].filter((other) => other.lock.keys.includes(key) && this.excludes(other, work));
      if (canWorkTogether([work, ...others].map(({ options }) => options.mode))) continue;
      this.problems.push(`${work.name} works under ${key} beside ${others.map(({ name }) => name).join(', ')}`);
    }
    this.atWork.add(work);
    return () => void this.atWork.delete(work);
  }

  /**
   * Returns whether the modes of these two must allow both at once. After a fault, the backend may grant a key while
   * the body of another process still runs. Within one process, the next body waits for it, but no longer than
   * `maxHoldMs`.
   */
  private excludes(working: Work, next: Work): boolean {
    const loss = working.lock.signal.reason as LockLostError | undefined;
    if (loss !== undefined && (GIVEN_UP.includes(loss.reason) || working.options.maxHoldMs !== undefined)) return false;
    return this.faults === 'none' || working.process === next.process;
  }

  private checkEvent(process: string, event: LockEvent): void {
    const { type } = event;
    const isLoss = type === 'lost' && !GIVEN_UP.includes(event.reason);
    if (isLoss || type === 'renewal-failed' || type === 'release-failed') this.problems.push(`${process}: ${type}`);
  }

  private async checkEnd(): Promise<void> {
    await flushPromises();
    for (const { name, result } of this.calls) if (result.state === 'pending') this.problems.push(`${name} is pending`);
    for (const { name, locks } of this.processes) {
      const left = getRetainedState(locks);
      if (!isDeepStrictEqual(left, NO_RETAINED_STATE)) this.problems.push(`process ${name} keeps ${inspect(left)}`);
    }
    for (const key of KEYS) {
      if ((await this.world.queueLength(key)) > 0) this.problems.push(`the queue of ${key} is not empty`);
    }
  }

  private nameOf(process: Process, call: string): string {
    return `#${this.calls.length} of process ${process.name}: ${call}`;
  }

  private countedTime(): number {
    return this.world.clock.now() - this.stalledMs;
  }
}

function canWorkTogether(modes: readonly RunOptions['mode'][]): boolean {
  const isShared = modes.map((mode) => mode === 'shared');
  if (isShared.includes(true)) return !isShared.includes(false);
  return modes.every((mode) => modes.length <= (typeof mode === 'object' ? mode.limit : 1));
}
