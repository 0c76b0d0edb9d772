import { type NestInterceptor, UseInterceptors } from '@nestjs/common';
import { Interval } from '@nestjs/schedule';
import { of } from 'rxjs';
import { Locked, LockInterceptor, type LockService, type RunOptions, WithoutOverlapping } from 'nestjs-locked';

/** The key that the rules are checked for, and that an ending takes away. */
export const KEY = 'key';
export const OTHER_KEY = 'other';
export const OPTIONS = { maxHoldMs: 10_000 };

/** A way to put a method under the lock of `KEY`. */
export interface WayIn {
  /** The decorators of the method, from the top. */
  readonly decorators?: readonly MethodDecorator[];
  /** Calls a method that has no decorator. */
  readonly call?: (locks: LockService, method: () => unknown) => Promise<unknown>;
  /** Whether Nest has to call the method, because it has interceptors. */
  readonly isHandler?: boolean;
  /** Whether the lock covers only a promise, and no stream. */
  readonly needsPromise?: boolean;
  readonly lacksMaxHold?: boolean;
  /** Whether the call holds `KEY` while it waits for a separate lock on `OTHER_KEY`. */
  readonly waitsForOtherKey?: boolean;
}

const locked = (key: string | string[], options?: RunOptions) => Locked(key, options) as MethodDecorator;
const job = (key: string) => WithoutOverlapping({ key }) as MethodDecorator;
const hourly = Interval(3_600_000);

/** Stands for the decorator of another package. It delays the call, and copies neither the name nor the metadata. */
export const traced: MethodDecorator = (_target, _name, descriptor: PropertyDescriptor) => {
  const method: Function = descriptor.value;
  descriptor.value = async function (this: unknown, ...args: unknown[]): Promise<unknown> {
    await Promise.resolve();
    return method.apply(this, args);
  };
};

/** Lets the test subscribe to the inner interceptors, as a transport does. */
const exposeResult: NestInterceptor = { intercept: (_context, next) => of({ result: next.handle() }) };
const intercepted = (...keys: string[]) =>
  UseInterceptors(exposeResult, ...keys.map((key) => LockInterceptor(key, key === KEY ? OPTIONS : {})));

const lockKey = locked(KEY, OPTIONS);

export const WAYS_IN: Readonly<Record<string, WayIn>> = {
  '@Locked': { decorators: [lockKey] },
  '@Locked below a foreign decorator': { decorators: [traced, lockKey] },
  '@Locked above a foreign decorator': { decorators: [lockKey, traced] },
  '@Locked with two keys': { decorators: [locked([KEY, OTHER_KEY], OPTIONS)] },
  '@Locked below another': { decorators: [locked(OTHER_KEY), lockKey] },
  '@Locked above another': { decorators: [lockKey, locked(OTHER_KEY)], waitsForOtherKey: true },
  "@Locked above a foreign decorator and one with reentrant: 'wait'": {
    decorators: [lockKey, traced, locked(OTHER_KEY, { reentrant: 'wait' })],
    waitsForOtherKey: true,
  },
  "@Locked above one with onLost: 'ignore' and a third one": {
    decorators: [lockKey, locked('middle', { onLost: 'ignore' }), locked(OTHER_KEY)],
    waitsForOtherKey: true,
  },
  '@Locked below a LockInterceptor': { decorators: [intercepted(OTHER_KEY), lockKey], isHandler: true },
  LockInterceptor: { decorators: [intercepted(KEY)], isHandler: true },
  'LockInterceptor below another': { decorators: [intercepted(OTHER_KEY, KEY)], isHandler: true },
  'LockInterceptor above another': {
    decorators: [intercepted(KEY, OTHER_KEY)],
    isHandler: true,
    waitsForOtherKey: true,
  },
  'LockInterceptor above a foreign decorator and @Locked': {
    decorators: [intercepted(KEY), traced, locked(OTHER_KEY)],
    isHandler: true,
    waitsForOtherKey: true,
  },
  'LockInterceptor above a reentrant @Locked': {
    decorators: [intercepted(KEY), locked(KEY, { reentrant: true })],
    isHandler: true,
  },
  'run()': { call: (locks, method) => locks.run(KEY, OPTIONS, method), needsPromise: true },
  'runWithReservation()': {
    async call(locks, method) {
      const target = { key: KEY, owner: 'ann' };
      await locks.reserve(KEY, { owner: target.owner, ttlMs: 600_000 });
      return locks.runWithReservation(target, OPTIONS, method).finally(() => locks.releaseReservation(target));
    },
    needsPromise: true,
  },
  '@WithoutOverlapping': { decorators: [hourly, job(KEY)], needsPromise: true, lacksMaxHold: true },
  '@Locked above @WithoutOverlapping': { decorators: [hourly, lockKey, job(OTHER_KEY)], needsPromise: true },
  '@WithoutOverlapping above @Locked': {
    decorators: [hourly, job(KEY), locked(OTHER_KEY)],
    needsPromise: true,
    lacksMaxHold: true,
    waitsForOtherKey: true,
  },
};
