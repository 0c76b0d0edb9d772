import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { applyDecorators, Injectable, mixin } from '@nestjs/common';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { Locked, LockModule, LockService, OnOneInstance, WithoutOverlapping } from 'nestjs-locked';
import { getStartupProblems, startApp } from '../support/applications/apps.js';

/** The innermost key that each run has held. */
let runs: (string | undefined)[];
beforeEach(() => {
  runs = [];
  jest.useFakeTimers({ now: new Date('2026-12-24T06:00:30Z') });
});

/** Returns an application with one job. The lowest decorator comes first. */
function createJob(decorators: readonly Function[], waitForCompletion = false) {
  @Injectable()
  class Catalog {
    @Cron('0 * * * * *', { waitForCompletion })
    @applyDecorators(...(decorators as MethodDecorator[]))
    async sync(): Promise<void> {
      runs.push(LockService.current()?.key);
    }
  }
  return { imports: [ScheduleModule.forRoot(), LockModule.forRoot()], providers: [Catalog] };
}

async function runOneTick(...args: Parameters<typeof createJob>): Promise<typeof runs> {
  await startApp(createJob(...args));
  await jest.advanceTimersByTimeAsync(60_000);
  return runs;
}

const job = OnOneInstance({ key: 'sync' });

describe('@WithoutOverlapping', () => {
  it.each([
    ['the key of @OnOneInstance above it', [WithoutOverlapping(), job], 'sync'],
    ['the key of @OnOneInstance below it', [job, WithoutOverlapping()], 'sync'],
    ['the computed key of @OnOneInstance', [WithoutOverlapping(), OnOneInstance({ key: () => 'eu' })], 'eu'],
    ['its own key', [WithoutOverlapping({ key: 'own' }), job], 'own'],
    ['the name of its method', [WithoutOverlapping(), OnOneInstance()], 'Catalog.sync'],
    ['a key that a reentrant call shares', [Locked('sync', { reentrant: true }), WithoutOverlapping(), job], 'sync'],
  ])('locks %s', async (_name, decorators, key) => {
    expect(await runOneTick(decorators)).toEqual([key]);
  });

  it.each([
    ['below it', [Locked('sync'), WithoutOverlapping(), job]],
    ['below it, and waits', [Locked(['other', 'sync'], { reentrant: 'wait' }), WithoutOverlapping(), job]],
    ['above it', [WithoutOverlapping(), job, Locked('sync', { reentrant: true })]],
    ['beside its explicit key', [Locked('sync'), WithoutOverlapping({ key: 'sync' })]],
  ])('fails the start if @Locked has the same key %s', async (_name, decorators) => {
    expect(await getStartupProblems(createJob(decorators))).toEqual([
      expect.stringMatching(/^Catalog.sync locks "sync" twice.*Remove/),
    ]);
  });
});

it('a job with waitForCompletion can lock its own key', async () => {
  expect(await runOneTick([Locked('sync'), job], true)).toEqual(['sync']);
});

describe('a job in a class from mixin()', () => {
  function createMixin(decorators: readonly Function[]) {
    const metadata = createJob(decorators);
    return { ...metadata, providers: metadata.providers.map(mixin) };
  }

  it.each([OnOneInstance, WithoutOverlapping])('fails the start if %p has no key', async (Decorator) => {
    expect(await getStartupProblems(createMixin([Decorator()]))).toEqual([
      expect.stringMatching(/^Catalog\.sync: its class has another name in each process.*Set key/),
    ]);
  });

  it('runs with a key', async () => {
    await startApp(createMixin([WithoutOverlapping(), job]));
    await jest.advanceTimersByTimeAsync(60_000);
    expect(runs).toEqual(['sync']);
  });
});
