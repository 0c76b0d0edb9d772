import { AsyncResource } from 'node:async_hooks';
import { inspect } from 'node:util';
import type { EventEmitter2 } from '@nestjs/event-emitter';
import { Subject } from 'rxjs';
import type { EntityManager } from 'typeorm';
import { isLockError, type Lock, type LockManager, LockService } from 'nestjs-locked';
import { fence } from 'nestjs-locked/transactions';
import { Deferred } from '../../support/time/deferred.js';
import type { ResultForm, Work } from './result-forms.js';
import { KEY } from './ways-in.js';

export const OWN_ERROR = 'the error of the method';
export type Outcome = 'returned' | 'thrown' | 'canceled' | 'lost';

/** Returns a function that runs its argument in the present async context, as the callback of a connection does. */
const captureContext = () => AsyncResource.bind(<T>(callback: () => T): T => callback());
const runOutside = captureContext();
export const fenceMock = (): Promise<void> => fence({} as EntityManager);

/** Returns 'success', the code of a lock error, or the message of another error. */
export function getResult(promise: Promise<unknown>): Promise<string> {
  return promise.then(
    () => 'success',
    (error: Error) => (isLockError(error) ? error.code : error.message),
  );
}

/** The code of one locked call. It notes each rule that it finds broken. */
export class CheckedCall implements Work {
  readonly violations = new Set<string>();
  readonly trigger = new Subject<void>();
  readonly mayFinish = new Deferred();
  state: 'waiting' | 'running' | 'finished' = 'waiting';
  private lock: Lock | undefined;
  private runAsLeftover = runOutside;

  /** @param keepsKey Whether the key must stay locked after the ending. Only somebody's request hands it on. */
  constructor(
    private readonly locks: LockManager,
    private readonly events: EventEmitter2,
    private readonly limit: ResultForm['limit'],
    private readonly outcome: Outcome,
    private readonly keepsKey: boolean,
  ) {}

  check(rule: number, subject: string, actual: unknown, expected: unknown): void {
    if (actual === expected) return;
    this.violations.add(`rule ${rule}: ${subject} is ${inspect(actual)} instead of ${inspect(expected)}`);
  }

  async begin(): Promise<void> {
    this.state = 'running';
    this.lock = LockService.current();
    this.runAsLeftover = captureContext();
    await this.checkContext('at the start', false);
    await this.checkKeyIsLocked();
    await this.mayFinish.promise;
    if (this.outcome === 'thrown') throw new Error(OWN_ERROR);
  }

  async finish(): Promise<void> {
    const { limit, outcome } = this;
    const isUnsubscribed = outcome === 'canceled' || outcome === 'lost';
    if (!(isUnsubscribed && (limit === 'hidden-promise' || limit === 'foreign-context'))) {
      await this.checkContext('at the end', outcome === 'lost');
      if (this.keepsKey && limit !== 'teardown') await this.checkKeyIsLocked();
    }
    if (this.lock) this.check(4, 'signal.aborted', this.lock.signal.aborted, outcome === 'lost');
    this.state = 'finished';
  }

  run(): Promise<void> {
    return this.begin().finally(() => this.finish());
  }

  runNested(): Promise<void> {
    return this.locks.run(KEY, { reentrant: true }, () => this.run());
  }

  async checkLeftover(): Promise<void> {
    this.check(6, 'current() in a later callback', this.runAsLeftover(LockService.current), undefined);
    for (const reentrant of [false, true]) {
      const result = await this.runAsLeftover(() => this.tryKey(reentrant));
      this.check(6, `a later call with reentrant: ${reentrant}`, result, 'success');
    }
  }

  /** Starts all of its calls before it awaits one, so that it works in a teardown too. */
  private async checkContext(when: string, isLost: boolean): Promise<void> {
    if (this.limit === 'foreign-context') return;
    const { events, lock = 'a lock' } = this;
    const listen = (method: string, expected: unknown): unknown =>
      events.once('event', () => this.check(3, `current() in ${method} ${when}`, LockService.current(), expected));
    this.check(1, `current() ${when}`, LockService.current(), lock);
    listen('emit()', undefined);
    events.emit('event');
    listen('emitAsync()', lock);
    void events.emitAsync('event');
    const calls = [
      ['fence()', getResult(fenceMock()), 'success'],
      ['a reentrant call', this.tryKey(true), 'success'],
      ['a plain nested call', this.tryKey(false), 'LOCK_REENTRANCY'],
    ] as const;
    for (const [name, result, expected] of calls)
      this.check(isLost ? 2 : 1, `${name} ${when}`, await result, isLost ? 'LOCK_LOST' : expected);
    if (this.limit === 'teardown' && when === 'at the end') return;
    this.check(4, `a call on another key ${when}`, await getResult(this.locks.run('refund', fenceMock)), 'success');
    if (isLost) return;
    const detached = await this.locks.run('receipt', { reentrant: 'wait' }, () => this.tryKey(true));
    this.check(3, `a reentrant call under reentrant: 'wait' ${when}`, detached, 'LOCK_NOT_ACQUIRED');
  }

  private async checkKeyIsLocked(): Promise<void> {
    this.check(5, 'another call beside the method', await runOutside(() => this.tryKey(false)), 'LOCK_NOT_ACQUIRED');
  }

  private tryKey(reentrant: boolean): Promise<string> {
    return getResult(this.locks.run(KEY, { reentrant, waitMs: 0 }, fenceMock));
  }
}
