import {
  isLockError,
  LockNotAcquiredError,
  type Reservation,
  type ReservationCallOptions,
} from '../../../lib/core/index.js';
import { type ReservationCall, type ReservationOutcome } from '../history.js';
import { Caller } from './caller.js';
import { type LockObserver } from './lock-observer.js';
import { type Process, injectFaultByChance } from './process.js';
import { type SimulationContext } from './simulation-context.js';

/** Everything that the reservers of a run share. */
export interface ReserverEnvironment {
  readonly context: SimulationContext;
  readonly observer: LockObserver;
  /** All reservations that any process has made, including those that have ended. */
  readonly reservations: Reservation[];
  /** Starts a few ordinary callers of a key, in random processes. */
  readonly addCallers: (key: string) => void;
}

/** Identifies a reservation by its handle, or else by its key and owner. */
type Target = Reservation | Pick<Reservation, 'key' | 'owner'>;

/**
 * A user who reserves a key, and then makes a few random calls: on that reservation, on those of other users and
 * processes, and on reservations that have ended. Some of the calls overlap.
 */
export class Reserver {
  private target: Target;

  constructor(
    private readonly environment: ReserverEnvironment,
    private readonly process: Process,
    private readonly name: string,
  ) {
    const { rng } = environment.context;
    this.target = { key: rng.oneOf('a', 'b', 'b', 'c'), owner: rng.oneOf('ann', 'bob', 'eve') };
  }

  async call(): Promise<void> {
    const { context } = this.environment;
    const { rng, pace } = context;
    await this.reserve(`${this.name}.0`, this.target);
    const calls: Promise<void>[] = [];
    for (let step = 1, last = 2 + rng.below(6); step <= last; step += 1) {
      injectFaultByChance(this.process, context, 0.03);
      await this.process.machine.after(pace * rng.oneOf(0, 1, 10, 50, 200));
      const method = rng.oneOf<ReservationCall>('reserve', 'reserve', 'extend', 'extend', 'release', 'run', 'run');
      const call = this[method](`${this.name}.${step}`, this.pickTarget());
      calls.push(call);
      if (rng.chance(0.7)) await call;
    }
    await Promise.all(calls);
  }

  private pickTarget(): Target {
    const { context, reservations } = this.environment;
    const { rng } = context;
    const isOther = reservations.length > 0 && rng.chance(0.4);
    const target = isOther ? rng.oneOf(...reservations.slice(-4)) : this.target;
    return rng.chance(0.5) ? target : { key: target.key, owner: target.owner };
  }

  private reserve(caller: string, { key, owner }: Target): Promise<void> {
    const ttlMs = this.pickTtl();
    return this.send(caller, 'reserve', { key, owner }, ttlMs, async (options) => {
      const result = await this.process.locks.reserve(key, { owner, ttlMs, ...options });
      if (!result.reserved) return this.recordOutcome(caller, 'refused');
      this.target = result.reservation;
      this.recordOutcome(caller, result.isNew ? 'created' : 'confirmed', result.reservation);
      if (!result.isNew) return;
      this.environment.reservations.push(result.reservation);
      this.environment.addCallers(key);
    });
  }

  private extend(caller: string, target: Target): Promise<void> {
    const ttlMs = this.pickTtl();
    return this.send(caller, 'extend', target, ttlMs, async (options) => {
      const reservation = await this.process.locks.extendReservation(target, { ttlMs, ...options });
      if (reservation === null) this.recordOutcome(caller, 'refused');
      else this.recordOutcome(caller, 'extended', reservation);
    });
  }

  private release(caller: string, target: Target): Promise<void> {
    return this.send(caller, 'release', target, 0, async (options) => {
      const isReleased = await this.process.locks.releaseReservation(target, options);
      this.recordOutcome(caller, isReleased ? 'released' : 'refused');
    });
  }

  /** Runs the body of an ordinary caller, so that the oracles for locks judge the run too. */
  private run(caller: string, target: Target): Promise<void> {
    const { context, observer, addCallers } = this.environment;
    this.recordRequest(caller, 'run', target, 0);
    return new Caller(context, observer, this.process, caller, false, {
      key: target.key,
      runWithReservation: async (options, body) => {
        try {
          await this.process.locks.runWithReservation(target, options, (lock) => {
            this.recordOutcome(caller, 'started');
            addCallers(target.key);
            return body(lock);
          });
        } catch (error) {
          const isMissing = error instanceof LockNotAcquiredError && error.reason === 'not-reserved';
          if (isMissing) this.recordOutcome(caller, 'refused');
          throw error;
        }
      },
    }).call();
  }

  private pickTtl(): number {
    const { rng, pace } = this.environment.context;
    return pace * rng.oneOf(30, 150, 400, 1_200, 1_200);
  }

  /** Makes a call. Some calls give up so soon that their requests are still under way. */
  private async send(
    caller: string,
    call: ReservationCall,
    target: Target,
    ttlMs: number,
    execute: (options: ReservationCallOptions) => Promise<void>,
  ): Promise<void> {
    const { rng, pace, history } = this.environment.context;
    this.recordRequest(caller, call, target, ttlMs);
    try {
      await execute({ backendTimeoutMs: pace * rng.oneOf(10, 100, 300, 1_000, 1_000) });
    } catch (error) {
      if (isLockError(error) && error.code === 'LOCK_BACKEND') this.recordOutcome(caller, 'failed');
      else history.record('unexpectedError', { text: `${caller} failed with ${String(error)}` });
    }
  }

  private recordRequest(caller: string, call: ReservationCall, target: Target, ttlMs: number): void {
    const { name: process, family } = this.process;
    this.environment.context.history.record('reservationRequested', {
      caller,
      process,
      call,
      key: target.key,
      owner: target.owner,
      token: 'handle' in target ? target.fencingToken : undefined,
      ttlMs,
      maxLateMs: family.reservations?.maxLateMs ?? Infinity,
    });
  }

  private recordOutcome(caller: string, outcome: ReservationOutcome, reservation?: Reservation): void {
    const details = { caller, outcome, owner: reservation?.owner, token: reservation?.fencingToken };
    this.environment.context.history.record('reservationAnswered', details);
  }
}
