import { INTERNALS } from '../../lib/core/api/internals.js';
import { getRetainedState } from '../support/backends/test-cluster.js';
import { runFirstShutdownHook } from '../support/applications/run-first-shutdown-hook.js';
import { type Family, type Store } from './families/family.js';
import { type Entry, filterEvents, History } from './history.js';
import { SeededRandom } from './kernel/seeded-random.js';
import { Simulation } from './kernel/simulation.js';
import { Caller, type CallerRole, NESTED_KEYS } from './world/caller.js';
import { LockObserver } from './world/lock-observer.js';
import { type Process, startProcess, injectFault } from './world/process.js';
import { Reserver, type ReserverEnvironment } from './world/reserver.js';
import { type SimulationContext } from './world/simulation-context.js';

/** Simulates a few processes, with callers and faults that the seed decides. Returns the history for the oracles. */
export async function simulate(seed: number, family: Family): Promise<readonly Entry[]> {
  const run = new SimulationRun(seed, family);
  await (family.hasDeployments ? run.runDeploymentPhase() : run.runChaosPhase());
  await run.runRecoveryPhase();
  await run.runCalmPhase();
  return run.history.entries;
}

/** Longer than any lease, and than any timeout of a call. */
const LEASES_END_MS = 10_000;
/** Once calls are answered, no caller should wait longer than this. */
const SETTLE_TIMEOUT_MS = 60_000;
/** By then, everything has expired that a late call may leave in a store. */
const LAST_CALLS_MS = 2_000;
const KEYS = ['a', 'b', 'c', ...NESTED_KEYS];
const BUSY_KEYS = ['a', 'b', 'c', ['a', 'b'], ['b', 'c'], ['a', 'b', 'c']];
const LIST_KEYS = Array.from({ length: 40 }, (_, index) => `k${index}`);
/** The time within which the callers of the busy keys arrive. */
const BUSY_MS = 10_000;
/** How many callers share one key at once, in which part of the seeds: many, and enough to exhaust the stack. */
const BURSTS = [
  { everySeeds: 50, callers: 150 },
  { everySeeds: 1_000, callers: 2_500 },
];

class SimulationRun {
  readonly history: History;
  private readonly simulation = new Simulation();
  private readonly rng: SeededRandom;
  private readonly context: SimulationContext;
  private readonly store: Store;
  private readonly observer: LockObserver;
  private readonly processes: Process[] = [];
  private readonly chaosMs: number;
  /** Activities that are scheduled or under way, and their processes. */
  private readonly open = new Map<string, Process>();
  private callers = 0;
  private isCalm = false;

  constructor(
    private readonly seed: number,
    private readonly family: Family,
  ) {
    const { simulation } = this;
    this.history = new History(simulation);
    const rng = (this.rng = new SeededRandom(seed));
    const { pace } = family;
    this.chaosMs = pace * rng.oneOf(100, 500, 2_000);
    const faultyUntil = family.hasDeployments ? 0 : this.chaosMs + pace * 1_000;
    this.context = { simulation, rng, history: this.history, faultyUntil, pace };
    this.store = family.open(this.context);
    this.observer = new LockObserver(this.context);
    for (const name of ['one', 'two', 'three'].slice(0, rng.oneOf(1, 2, 3, 3))) this.start(name);
  }

  /** Runs callers and injects faults. The callers settle once calls are answered. */
  async runChaosPhase(): Promise<void> {
    const { rng, chaosMs, simulation, context, store } = this;
    if (this.family.reservations === undefined) this.call(4 + rng.below(16), chaosMs);
    else this.reserve();
    if (this.family.hasBusyKeys) for (const keys of BUSY_KEYS) this.call(12, BUSY_MS, { keys });
    for (let lists = this.family.hasLongLists ? 8 : 0; lists > 0; lists -= 1)
      this.call(1, chaosMs, { keys: rng.shuffle(LIST_KEYS).slice(0, rng.oneOf(1, 2, 3, 5, 12, 40)) });
    const burst = BURSTS.findLast(({ everySeeds }) => this.seed % everySeeds === everySeeds / 2);
    if (burst !== undefined) this.call(burst.callers, chaosMs / 10, { isInBurst: true });
    for (let faults = rng.below(6); faults > 0; faults -= 1) {
      this.schedule(`fault ${faults}`, chaosMs, async (process) => injectFault(process, context));
    }
    for (let faults = rng.oneOf(0, 0, 1, 2); faults > 0; faults -= 1) {
      simulation.at(rng.fraction() * chaosMs, () => store.injectFault?.());
    }
    if (rng.chance(0.3)) this.schedule('close', chaosMs, (process) => this.close(process));
    if (rng.chance(0.3)) simulation.at(rng.fraction() * chaosMs, () => this.crash(rng.oneOf(...this.processes)));
    // A quiet moment before the last crash does not end the run.
    await this.advance(chaosMs);
    await this.waitUntilQuiet(SETTLE_TIMEOUT_MS);
    // The remaining processes may be idle while faults are still to come.
    await this.advance(Math.max(0, context.faultyUntil - simulation.time) + LEASES_END_MS);
    this.recordLeftovers();
  }

  /** Runs callers without faults, while each process is replaced, and then its successor. */
  async runDeploymentPhase(): Promise<void> {
    const { rng, chaosMs } = this;
    this.history.record('deploying', { leaseMs: Math.min(...this.family.leasesMs) });
    this.call(4 + rng.below(16), chaosMs);
    for (const process of [...this.processes]) void this.replace(process).then((successor) => this.replace(successor));
    await this.waitUntilQuiet(SETTLE_TIMEOUT_MS * this.family.pace);
    await this.advance(LEASES_END_MS);
    this.recordLeftovers();
  }

  /** Acquires each key from a live process. A claim of a dead process that is ahead has to expire first. */
  async runRecoveryPhase(): Promise<void> {
    this.history.record('healed', {});
    // A new process, because the others may be closed.
    const healer = this.start('healer');
    for (const key of KEYS) {
      const caller = `healer of ${key}`;
      this.open.set(caller, healer);
      const limits = { waitMs: Infinity, maxHoldMs: Infinity, calm: true, hasBody: false };
      this.history.record('requested', {
        caller,
        process: healer.name,
        keys: [key],
        now: healer.machine.now(),
        ...limits,
      });
      void healer.locks.acquire(key, { waitMs: Infinity }).then(async (lock) => {
        this.observer.onReleased(this.observer.onAcquired(caller, healer, lock, 1));
        await lock.release();
        this.open.delete(caller);
      });
    }
    await this.waitUntilQuiet(SETTLE_TIMEOUT_MS);
  }

  /**
   * Runs a few more callers without faults. Nothing of them may be left right afterwards: no timer, and no claim that
   * waits for the end of its lease.
   */
  async runCalmPhase(): Promise<void> {
    this.isCalm = true;
    this.history.record('stabilized', {});
    this.call(6, 300);
    await this.waitUntilQuiet(SETTLE_TIMEOUT_MS);
    this.recordLeftovers();
    // A call that the core gave up may still be under way. An entry without a process stays.
    await this.advance(LAST_CALLS_MS);
    this.history.record('leftover', { where: 'store', what: 'entries', count: this.store.countLeftovers() });
  }

  private start(name: string): Process {
    const process = startProcess(this.context, this.family, this.store, name);
    this.processes.push(process);
    return process;
  }

  private async close({ name, locks }: Process): Promise<void> {
    this.history.record('closing', { process: name });
    await locks.close();
  }

  /** Shuts a process down as Nest does, and returns its successor. The process does not exit, so its bodies continue. */
  private async replace(process: Process): Promise<Process> {
    const { rng, chaosMs, family } = this;
    const { name, machine, locks } = process;
    this.open.set(`deployment of ${name}`, process);
    await machine.after(rng.fraction() * chaosMs);
    const successor = this.start(`${name} again`);
    this.call(6, chaosMs);
    await runFirstShutdownHook(locks);
    // The server and the shutdown hooks of the application take this time.
    await machine.after(family.pace * rng.oneOf(0, 100, 1_000));
    this.history.record('closing', { process: name });
    await locks[INTERNALS].closeNow();
    this.open.delete(`deployment of ${name}`);
    return successor;
  }

  /** Ends a process with all its callers. Another process takes its place. */
  private crash(process: Process): void {
    const { rng, simulation } = this;
    if (process.machine.isDead) return;
    process.machine.crash();
    this.history.record('fault', { fault: 'crash', process: process.name });
    for (const [name, of] of this.open) if (of === process) this.open.delete(name);
    this.processes.splice(this.processes.indexOf(process), 1);
    const name = `${process.name} again`;
    this.open.set(name, process);
    simulation.at(simulation.time + rng.oneOf(10, 300), () => {
      this.open.delete(name);
      this.start(name);
      this.call(3, 300);
    });
  }

  private call(callers: number, withinMs: number, role: CallerRole = {}): void {
    const { context, observer } = this;
    for (; callers > 0; callers -= 1) {
      const name = `caller ${(this.callers += 1)}`;
      this.schedule(name, withinMs, (process) =>
        new Caller(context, observer, process, name, this.isCalm, role).call(),
      );
    }
  }

  /** Starts reservers. Most ordinary callers come once a key is reserved, because only a free key can be reserved. */
  private reserve(): void {
    const { context, observer, rng, chaosMs } = this;
    const addCallers = (key: string): void => this.call(rng.oneOf(0, 0, 1, 3), context.pace * 40, { keys: key });
    const environment: ReserverEnvironment = { context, observer, carts: [], addCallers };
    this.call(rng.below(6), chaosMs);
    for (let reservers = 2 + rng.below(6); reservers > 0; reservers -= 1) {
      const name = `reserver ${reservers}`;
      this.schedule(name, chaosMs, (process) => new Reserver(environment, process, name).call());
    }
  }

  /** Runs an activity at a random time in a random process. */
  private schedule(name: string, withinMs: number, run: (process: Process) => Promise<void>): void {
    const { rng, open, simulation } = this;
    // All processes have crashed.
    if (this.processes.length === 0) return;
    const process = rng.oneOf(...this.processes);
    open.set(name, process);
    const begin = (): void => void run(process).finally(() => open.delete(name));
    simulation.at(simulation.time + rng.fraction() * withinMs, () => process.machine.whenAwake(begin));
  }

  private async waitUntilQuiet(withinMs: number): Promise<void> {
    const quiet = (): boolean => this.open.size === 0 && this.processes.every(({ locks }) => isQuiet(locks));
    await this.advance(withinMs, quiet);
    // If a process loses all its notifications, each of its hand-offs takes a lease.
    const isLosingMessages = filterEvents(this.history.entries, 'fault').some(
      ({ fault, at }) => fault === 'message lost' && at > this.simulation.time - withinMs / 4,
    );
    if (isLosingMessages) await this.advance(withinMs, quiet);
    for (const caller of this.open.keys()) this.history.record('unsettled', { caller });
    for (const { name, locks } of this.processes) {
      if (!isQuiet(locks)) this.history.record('unsettled', { caller: `the lock manager of ${name}` });
    }
  }

  private recordLeftovers(): void {
    for (const { name, locks } of this.processes) {
      for (const [what, count] of Object.entries(getRetainedState(locks))) {
        this.history.record('leftover', { where: name, what, count });
      }
    }
  }

  private async advance(ms: number, shouldStop?: () => boolean): Promise<void> {
    const { simulation, observer } = this;
    try {
      await simulation.run(simulation.time + ms, () => observer.observeConflicts(), shouldStop);
    } catch (error) {
      this.history.record('unexpectedError', { text: String(error) });
    }
  }
}

function isQuiet(locks: Process['locks']): boolean {
  const { queues, runs, unfinished } = getRetainedState(locks);
  return queues + runs + unfinished === 0;
}
