// Which holds count as hanging, for the findings of `status` and for the gauge that the alert LockHolderHangs reads.
import { afterEach, beforeEach, expect, it, jest } from '@jest/globals';
import { applyDecorators, Injectable, type Type } from '@nestjs/common';
import { Interval, ScheduleModule, Timeout } from '@nestjs/schedule';
import { Locked, LockModule, LockService, OnOneInstance, WithoutOverlapping } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { LockTelemetryModule } from 'nestjs-locked/opentelemetry';
import { LockScanner } from '../../../../../lib/features/diagnostics/survey/lock-scanner.js';
import { advanceSeconds, freezeTime, startApp } from '../../../../support/applications/apps.js';
import { Telemetry } from '../../../../support/applications/telemetry.js';
import { FaultyNetwork, trackPromise } from '../../../../support/backends/test-cluster.js';
import { Deferred } from '../../../../support/time/deferred.js';
import { triggerReporter } from '../../../../unit/features/diagnostics/trigger-reporter.js';

let telemetry: Telemetry;
let backend: MemoryBackend;
let replicas: LockService[];
/** Ends the hold. */
let end: Deferred;

beforeEach(() => {
  freezeTime();
  jest.setSystemTime(Date.UTC(2030, 0, 1));
  [telemetry, backend, replicas, end] = [new Telemetry(), new MemoryBackend({ expires: true }), [], new Deferred()];
});
afterEach(() => telemetry.stop());

async function start(provider: Type): Promise<void> {
  const lockModule = LockModule.forRoot({ backend: new FaultyNetwork(backend), drainMs: 0 });
  const imports = [ScheduleModule.forRoot(), lockModule, LockTelemetryModule.forRoot()];
  replicas.push((await startApp({ imports, providers: [provider] })).get(LockService));
}

/** Lets time pass. Then returns whether a warning names the key, and whether the gauge is above 0. */
async function observeAfter(seconds: number): Promise<{ warns: boolean; isContended: boolean }> {
  for (let passed = 0; passed < seconds; passed += 0.5) {
    await advanceSeconds(0.5);
    for (const locks of replicas) triggerReporter(locks);
  }
  const scanner = new LockScanner('default', replicas[0]!, {});
  const scan = trackPromise(scanner.scan({ needsVerdict: false, waitMs: 1_000 }));
  while (scan.state === 'pending') await advanceSeconds(0);
  return {
    warns: scanner.findings.some(({ keys, severity }) => severity === 'warning' && keys.includes('feed')),
    isContended: (await telemetry.total('lock.hold.contended')) > 0,
  };
}

type Work = (locks: LockService) => unknown;

/** Returns a provider whose method does the work. The highest decorator comes first. */
function provide(name: string, decorators: readonly Function[], work: Work = () => undefined): Type {
  @Injectable()
  class Provider {
    constructor(private readonly locks: LockService) {}

    @applyDecorators(...(decorators.toReversed() as MethodDecorator[]))
    async [name](): Promise<void> {
      await work(this.locks);
    }
  }
  return Provider;
}

const hold = (): Promise<void> => end.promise;
const HOLDERS = {
  request: () => provide('edit', [Timeout(1), Locked('feed')], hold),
  'nested call that has outlasted its caller': () =>
    provide('edit', [Timeout(1), Locked('feed')], (locks) => void locks.run('feed', { reentrant: true }, hold)),
  leader: () => provide('lead', [Timeout(1)], (locks) => locks.runAsLeader('feed', hold)),
  'job without @OnOneInstance': () => provide('rebuild', [Timeout(1), WithoutOverlapping({ key: 'feed' })], hold),
  job: () => provide('rebuild', [Timeout(1), OnOneInstance(), Locked('feed')], hold),
  "job with reentrant: 'wait'": () =>
    provide('rebuild', [Timeout(1), OnOneInstance(), Locked('feed', { reentrant: 'wait' })], hold),
  'call of a job': () => provide('rebuild', [Timeout(1), OnOneInstance()], (locks) => locks.run('feed', hold)),
};

// The calls are rare, so their replica is idle most of the time.
const every = Interval(20_000);
const CALLERS = {
  'a job with @Locked': () => provide('update', [every, OnOneInstance(), Locked('feed', { onBusy: 'skip' })]),
  'a job with @WithoutOverlapping': () =>
    provide('update', [every, OnOneInstance(), WithoutOverlapping({ key: 'feed' })]),
  'a job with a short wait': () =>
    provide('update', [every, OnOneInstance(), Locked('feed', { onBusy: 'skip', waitMs: 100 })]),
  '@WithoutOverlapping alone': () => provide('update', [every, WithoutOverlapping({ key: 'feed' })]),
  'calls that do not wait': () => provide('look', [every, Locked('feed', { onBusy: 'skip' })]),
  'calls with a short wait': () => provide('save', [every, Locked('feed', { onBusy: 'skip', waitMs: 500 })]),
};

it.each<[keyof typeof HOLDERS, keyof typeof CALLERS, 'at once' | 'after three minutes' | 'never']>([
  ['request', 'a job with @Locked', 'after three minutes'],
  ['request', 'a job with @WithoutOverlapping', 'after three minutes'],
  ['request', 'a job with a short wait', 'after three minutes'],
  ['request', '@WithoutOverlapping alone', 'after three minutes'],
  ['request', 'calls that do not wait', 'after three minutes'],
  ['request', 'calls with a short wait', 'at once'],
  ['nested call that has outlasted its caller', 'calls with a short wait', 'at once'],
  ['job without @OnOneInstance', '@WithoutOverlapping alone', 'after three minutes'],
  ['leader', 'a job with @Locked', 'after three minutes'],
  ['leader', 'calls that do not wait', 'never'],
  ['job', 'a job with @Locked', 'never'],
  ['job', 'a job with @WithoutOverlapping', 'never'],
  ['job', 'a job with a short wait', 'never'],
  ["job with reentrant: 'wait'", 'a job with @Locked', 'never'],
  ['call of a job', 'a job with @WithoutOverlapping', 'never'],
  ['job', 'calls with a short wait', 'at once'],
])('a %s that blocks %s counts as hanging %s, and no longer when it has ended', async (holder, caller, when) => {
  await start(HOLDERS[holder]());
  await start(CALLERS[caller]());
  const both = (value: boolean) => ({ warns: value, isContended: value });
  expect(await observeAfter(55)).toEqual(both(when === 'at once'));
  expect(await observeAfter(160)).toEqual(both(when !== 'never'));
  end.resolve();
  expect((await observeAfter(7)).isContended).toBe(false);
  expect(await observeAfter(60)).toEqual(both(false));
});

it('the gauge does not take a failed read of the reports for the end of a hang', async () => {
  await start(HOLDERS.request());
  await start(CALLERS['calls with a short wait']());
  expect((await observeAfter(55)).isContended).toBe(true);
  jest.spyOn(backend.records, 'list').mockImplementation(() => {
    throw new Error('no connection');
  });
  expect(await telemetry.total('lock.hold.contended')).toBeGreaterThan(0);
});
