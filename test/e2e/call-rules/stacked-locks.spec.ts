// What the table of call-rules.spec.ts does not show about several locks on one method.
import { describe, expect, it } from '@jest/globals';
import { Controller, Get, type NestInterceptor, UseInterceptors } from '@nestjs/common';
import { Locked, LockInterceptor, LockModule, LockService } from 'nestjs-locked';
import { systemClock } from '../../../lib/utils/clock.js';
import { flushEventLoop, startApp, startHttpApp } from '../../support/applications/apps.js';
import { Deferred } from '../../support/time/deferred.js';
import { fenceMock, getResult } from './checked-call.js';
import { SlowBackend } from './slow.backend.js';

class Stacks {
  @Locked('upper', { maxHoldMs: 100_000 })
  @Locked('lower', { minHoldMs: 300_000 })
  async plain<T>(body: () => T): Promise<T> {
    return body();
  }

  @Locked('upper', { onLost: 'ignore' })
  @Locked('lower')
  async ignoring<T>(body: () => T): Promise<T> {
    return body();
  }

  @Locked('upper')
  @Locked('lower', { reentrant: 'wait' })
  async detached<T>(body: () => T): Promise<T> {
    return body();
  }

  @Locked(['upper', 'lower'])
  async listed<T>(body: () => T): Promise<T> {
    return body();
  }
}

/** Starts an application whose clocks the test can move without running a timer. */
async function start() {
  const offsets = { now: 0, wall: 0 };
  const clock = {
    ...systemClock,
    now: () => systemClock.now() + offsets.now,
    wall: () => systemClock.wall() + offsets.now + offsets.wall,
  };
  const backend = new SlowBackend();
  const locks = new LockService({ backend, leaseMs: 600_000 }, { clock });
  const app = await startApp({ providers: [Stacks, { provide: LockService, useFactory: () => locks }] });
  const reenter = (key: string) => getResult(locks.run(key, { reentrant: true, waitMs: 0 }, () => undefined));
  return { stacks: app.get(Stacks), backend, locks, offsets, reenter };
}

describe('the loss of an upper lock', () => {
  it('leaves the lower one its minHoldMs and its events', async () => {
    const { stacks, backend, locks } = await start();
    const events: string[] = [];
    locks.subscribe(({ type, key }) => key === 'lower' && events.push(type));
    expect(await getResult(stacks.plain(() => backend.revoke('upper')))).toBe('LOCK_LOST');
    expect([events, await backend.heldKeys()]).toEqual([['acquired', 'released'], ['lower']]);
  });

  it('is noticed by fence() after a pause, before a timer has run', async () => {
    const { stacks, offsets } = await start();
    const fenced = new Deferred<string>();
    const pauseAndFence = (): Promise<string> => {
      offsets.now = 150_000;
      fenced.resolve(getResult(fenceMock()));
      return fenced.promise;
    };
    await getResult(stacks.plain(pauseAndFence));
    expect(await fenced.promise).toBe('LOCK_LOST');
  });

  it("does not stop a running method if that lock has onLost: 'ignore'", async () => {
    const { stacks, backend } = await start();
    const body = () => backend.revoke('upper').then(() => LockService.current()?.signal.aborted);
    expect(await stacks.ignoring(body)).toBe(false);
  });

  it("prevents the start of the method even with onLost: 'ignore'", async () => {
    const { stacks, backend } = await start();
    const blocker = await backend.hold('lower');
    const result = getResult(stacks.ignoring(() => undefined));
    await flushEventLoop();
    await backend.revoke('upper');
    await blocker.release();
    expect(await result).toBe('LOCK_LOST');
  });
});

it("a handler does not start after the loss of a LockInterceptor with onLost: 'ignore'", async () => {
  const backend = new SlowBackend();
  const losing: NestInterceptor = { intercept: (_context, next) => backend.revoke('key').then(() => next.handle()) };
  @Controller()
  class Handlers {
    @Get()
    @UseInterceptors(LockInterceptor('key', { onLost: 'ignore' }), losing)
    async handle(): Promise<void> {}
  }
  const get = await startHttpApp({ imports: [LockModule.forRoot({ backend })], controllers: [Handlers] });
  expect((await get('/')).status).toBe(500);
});

it.each([
  { isExpired: false, runCount: 1 },
  { isExpired: true, runCount: 0 },
])('after a clock jump during the wait, the backend must confirm the upper lock: %j', async (expected) => {
  const { stacks, backend, offsets } = await start();
  const blocker = await backend.hold('lower');
  let runCount = 0;
  const result = getResult(stacks.plain(() => (runCount += 1)));
  await flushEventLoop();
  offsets.wall = 3_600_000;
  if (expected.isExpired) await backend.expire('upper');
  await Promise.all([blocker.release(), result]);
  expect(runCount).toBe(expected.runCount);
});

it("reentrant: 'wait' on the lower lock detaches the method from its caller", async () => {
  const { stacks, locks, reenter } = await start();
  expect(await locks.run('caller', () => stacks.detached(() => reenter('caller')))).toBe('LOCK_NOT_ACQUIRED');
});

it.each(['ignoring', 'listed'] as const)(
  'a nested call that outlives %s() keeps and enters both keys',
  async (name) => {
    const { stacks, backend, locks, reenter } = await start();
    const returned = new Deferred();
    const outlive = () => returned.promise.then(() => reenter('upper'));
    const [nested] = await stacks[name](() => [locks.run('lower', { reentrant: true }, outlive)]);
    const heldKeys = await backend.heldKeys();
    returned.resolve();
    expect([heldKeys, await nested]).toEqual([['lower', 'upper'], 'success']);
  },
);
