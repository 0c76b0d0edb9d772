import type { CronTime } from 'cron';
import { type MaybePromise, type LockBackend } from '../../../lib/backends/index.js';
import { type LockEvent, LockManager } from '../../../lib/core/index.js';
import { MissedTicks } from '../../../lib/scheduling/catch-up.js';
import { currentRun, TickRunner } from '../../../lib/scheduling/job-runner.js';
import { timetableOf } from '../../../lib/scheduling/cron-schedule.js';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';
import type { Dice } from '../kernel/dice.js';
import { Machine } from '../kernel/machine.js';
import { Simulation } from '../kernel/simulation.js';

export interface JobSettings {
  readonly cronTime: CronTime;
  readonly catchUpMs?: number;
  readonly crashRetries?: number;
  /** The longest run, in milliseconds. */
  readonly runMs: number;
}

export interface SeenRun {
  readonly key: string;
  readonly plannedAt: number;
  readonly begunAt: number;
  hasEnded: boolean;
}

/** The clocks of the replicas differ by up to twice as much. */
export const CLOCK_ERROR_MS = 10_000;

/** Three replicas with one job, and a backend that keeps its data, in virtual time. */
export class Cluster {
  readonly simulation = new Simulation();
  readonly runs: SeenRun[] = [];
  readonly events: (LockEvent & { readonly type: 'tick' })[] = [];
  readonly replicas: { readonly machine: Machine; readonly locks: LockManager }[] = [];
  isBackendUp = true;
  private readonly trueClock: Machine;
  private readonly memory: MemoryBackend;
  private ids = 0;

  constructor(
    private readonly job: JobSettings,
    private readonly dice: Dice,
    private readonly startsAt: number,
  ) {
    this.trueClock = this.machine(0);
    this.memory = new MemoryBackend({ clock: this.trueClock, expires: true });
  }

  get now(): number {
    return this.trueClock.wall();
  }

  async passUntil(time: number): Promise<void> {
    // The limit of steps is for a run that does not come to an end.
    this.simulation.step = 0;
    await this.simulation.run(Math.max(this.simulation.time, time - this.startsAt), () => undefined);
  }

  /** Starts a replica in this place, as `@OnOneInstance` and the package `cron` do. */
  start(at: number): void {
    const { dice, job } = this;
    const machine = this.machine((2 * dice.fraction() - 1) * CLOCK_ERROR_MS);
    const random = { id: () => `claim-${(this.ids += 1)}`, fraction: () => dice.fraction() };
    const locks = new LockManager({ backend: this.connect(machine) }, { clock: machine, random });
    locks.subscribe((event) => event.type === 'tick' && this.events.push(event));
    const call = async (): Promise<void> => {
      const run = {
        key: LockManager.current()!.key,
        plannedAt: Number(currentRun()!.plannedAt),
        begunAt: this.now,
        hasEnded: false,
      };
      this.runs.push(run);
      await machine.after(dice.fraction() * job.runMs);
      run.hasEnded = true;
    };
    const log = (error: unknown): void => {
      if (typeof error !== 'string') throw error;
    };
    const runner = new TickRunner(locks, {
      name: 'job',
      operation: 'job',
      crashRetries: job.crashRetries ?? 0,
      waitsForCompletion: false,
      isActive: () => true,
      call,
      log,
    });
    const missed = new MissedTicks(runner, job.catchUpMs, log);
    const timetable = timetableOf(job.cronTime);
    const schedule = (): void => {
      const dueAt = job.cronTime.getNextDateFrom(new Date(machine.wall()), job.cronTime.timeZone).toMillis();
      machine.setTimeout(
        () => {
          if (locks.isClosing) return;
          schedule();
          void runner.run(missed.called(timetable, missed.latest(timetable, Math.floor(machine.wall()))), call);
        },
        Math.max(1_000, dueAt - machine.wall()) + 1,
      );
    };
    schedule();
    machine.setTimeout(() => void missed.start(timetable), 100);
    this.replicas[at] = { machine, locks };
  }

  private machine(errorMs: number): Machine {
    const machine = new Machine(this.simulation, this.dice, 1);
    machine.setWall(this.startsAt + this.simulation.time - machine.wall() + errorMs);
    return machine;
  }

  /** Returns the backend as one replica sees it. An outage may lose a request, or its answer. */
  private connect(machine: Machine): LockBackend {
    const { dice, memory, simulation } = this;
    const later = (step: () => void): void => void simulation.at(simulation.time + 1 + dice.fraction(), step);
    let arrivesAt = 0;
    const send = <T>(execute: () => MaybePromise<T>): Promise<T> =>
      new Promise((resolve, reject) => {
        const answer = (value: T): void => (this.isBackendUp ? resolve(value) : fail());
        const fail = (): void => machine.whenAwake(() => reject(new Error('no connection')));
        arrivesAt = Math.max(arrivesAt, simulation.time + 1 + dice.fraction());
        simulation.at(arrivesAt, () => {
          if (!this.isBackendUp) return fail();
          void Promise.resolve(execute()).then((value) => later(() => machine.whenAwake(() => answer(value))));
        });
      });
    return {
      name: 'simulated',
      claim: (request) => {
        const claim = memory.claim(request);
        return {
          attempt: (options) => send(() => claim.attempt(options)),
          renew: (leaseMs) => send(() => claim.renew(leaseMs)),
          withdraw: () => send(() => claim.withdraw()),
        };
      },
      inspect: (key) => send(() => memory.inspect(key)),
      list: (options) => memory.list(options),
      evict: (key, id) => send(() => memory.evict(key, id)),
    };
  }
}
