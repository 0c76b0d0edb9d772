import type { CronTime } from 'cron';
import { type MaybePromise, type LockBackend } from '../../../lib/backends/index.js';
import { type LockEvent, LockManager } from '../../../lib/core/index.js';
import { MissedTickDetector } from '../../../lib/scheduling/missed-tick-detector.js';
import { getCurrentRun, JobRunner } from '../../../lib/scheduling/job-runner.js';
import { createCronSchedule } from '../../../lib/scheduling/cron-schedule.js';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';
import type { SeededRandom } from '../kernel/seeded-random.js';
import { Machine } from '../kernel/machine.js';
import { Simulation } from '../kernel/simulation.js';

export interface JobSettings {
  readonly cronTime: CronTime;
  readonly catchUpMs?: number;
  readonly crashRetries?: number;
  /** The longest run, in milliseconds. */
  readonly runMs: number;
}

export interface RecordedRun {
  readonly key: string;
  readonly plannedAt: number;
  readonly startedAt: number;
  hasEnded: boolean;
}

/** The clocks of the replicas differ by up to twice as much. */
export const CLOCK_ERROR_MS = 10_000;

/** Three replicas with one job, and a backend that keeps its data, in virtual time. */
export class Cluster {
  readonly simulation = new Simulation();
  readonly runs: RecordedRun[] = [];
  readonly events: (LockEvent & { readonly type: 'tick' })[] = [];
  readonly replicas: { readonly machine: Machine; readonly locks: LockManager }[] = [];
  isBackendUp = true;
  private readonly trueClock: Machine;
  private readonly memory: MemoryBackend;
  private ids = 0;

  constructor(
    private readonly job: JobSettings,
    private readonly rng: SeededRandom,
    private readonly startsAt: number,
  ) {
    this.trueClock = this.machine(0);
    this.memory = new MemoryBackend({ clock: this.trueClock, expires: true });
  }

  get now(): number {
    return this.trueClock.wall();
  }

  async advanceTo(time: number): Promise<void> {
    // The limit of steps is for a run that does not come to an end.
    this.simulation.step = 0;
    await this.simulation.run(Math.max(this.simulation.time, time - this.startsAt), () => undefined);
  }

  /** Starts a replica in this place, as `@OnOneInstance` and the package `cron` do. */
  start(at: number): void {
    const { rng, job } = this;
    const machine = this.machine((2 * rng.fraction() - 1) * CLOCK_ERROR_MS);
    const random = { id: () => `claim-${(this.ids += 1)}`, fraction: () => rng.fraction() };
    const locks = new LockManager({ backend: this.connect(machine) }, { clock: machine, random });
    locks.subscribe((event) => event.type === 'tick' && this.events.push(event));
    const call = async (): Promise<void> => {
      const run = {
        key: LockManager.current()!.key,
        plannedAt: Number(getCurrentRun()!.plannedAt),
        startedAt: this.now,
        hasEnded: false,
      };
      this.runs.push(run);
      await machine.after(rng.fraction() * job.runMs);
      run.hasEnded = true;
    };
    const log = (error: unknown): void => {
      if (typeof error !== 'string') throw error;
    };
    const runner = new JobRunner(locks, {
      name: 'job',
      operation: 'job',
      crashRetries: job.crashRetries ?? 0,
      waitsForCompletion: false,
      isActive: () => true,
      call,
      log,
    });
    const missed = new MissedTickDetector(runner, job.catchUpMs, log);
    const cronSchedule = createCronSchedule(job.cronTime);
    const schedule = (): void => {
      const dueAt = job.cronTime.getNextDateFrom(new Date(machine.wall()), job.cronTime.timeZone).toMillis();
      machine.setTimeout(
        () => {
          if (locks.isClosing) return;
          schedule();
          void runner.run(
            missed.handleScheduledCall(cronSchedule, missed.getLatestDueTime(cronSchedule, Math.floor(machine.wall()))),
            call,
          );
        },
        Math.max(1_000, dueAt - machine.wall()) + 1,
      );
    };
    schedule();
    machine.setTimeout(() => void missed.start(cronSchedule), 100);
    this.replicas[at] = { machine, locks };
  }

  private machine(errorMs: number): Machine {
    const machine = new Machine(this.simulation, this.rng, 1);
    machine.shiftWallClock(this.startsAt + this.simulation.time - machine.wall() + errorMs);
    return machine;
  }

  /** Returns the backend as one replica sees it. An outage may lose a request, or its answer. */
  private connect(machine: Machine): LockBackend {
    const { rng, memory, simulation } = this;
    const later = (step: () => void): void => void simulation.at(simulation.time + 1 + rng.fraction(), step);
    let arrivesAt = 0;
    const send = <T>(execute: () => MaybePromise<T>): Promise<T> =>
      new Promise((resolve, reject) => {
        const response = (value: T): void => (this.isBackendUp ? resolve(value) : fail());
        const fail = (): void => machine.whenAwake(() => reject(new Error('no connection')));
        arrivesAt = Math.max(arrivesAt, simulation.time + 1 + rng.fraction());
        simulation.at(arrivesAt, () => {
          if (!this.isBackendUp) return fail();
          void Promise.resolve(execute()).then((value) => later(() => machine.whenAwake(() => response(value))));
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
