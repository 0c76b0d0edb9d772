import { hasSubscribers } from 'node:diagnostics_channel';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { context, diag, type DiagLogger, SpanStatusCode, trace } from '@opentelemetry/api';
import { type ReadableSpan } from '@opentelemetry/sdk-trace-base';
import { LockLostError, LockManager, LockReentrancyError, LockNotAcquiredError } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { observeLocks } from '../../../../../lib/features/integrations/opentelemetry/observe-locks.js';
import { TestingBackend } from 'nestjs-locked/testing';
import { INTERNALS } from '../../../../../lib/core/api/internals.js';
import { SkipMonitor } from '../../../../../lib/features/jobs/engine/skip-monitor.js';
import { advanceSeconds, freezeTime } from '../../../../support/applications/apps.js';
import { Telemetry } from '../../../../support/applications/telemetry.js';
import { TestCluster } from '../../../../support/backends/test-cluster.js';
import { injectAlways } from '../../../../support/conformance/fault-plan.js';
import { FaultyBackend } from '../../../../support/conformance/faulty.backend.js';

const SITE = { operation: 'Orders.ship' };
const SUBJECT = { 'lock.system': 'memory', 'lock.service': 'orders', 'lock.operation': 'Orders.ship' };

const tracer = () => trace.getTracer('test');

let telemetry: Telemetry;
let stop: () => void;
let locks: LockManager;

beforeEach(() => {
  telemetry = new Telemetry();
  stop = observeLocks();
  locks = new LockManager({ backend: new MemoryBackend(), name: 'orders' });
});
afterEach(async () => {
  await locks.close();
  stop();
  await telemetry.stop();
});

describe('the metrics of locks', () => {
  it('measure how long callers wait for locks and hold them, by service, system and operation, and not by key', async () => {
    await locks.run('order:1', SITE, () => undefined);
    await locks.run('order:2', SITE, () => undefined);
    for (const name of ['lock.wait.duration', 'lock.hold.duration'])
      expect(await telemetry.points(name)).toEqual([{ attributes: SUBJECT, value: 2, sum: expect.any(Number) }]);
  });

  it('count each tick of a gap', async () => {
    locks[INTERNALS].taskRuntime.emit({
      type: 'tick',
      key: 'import',
      outcome: 'missed',
      firstPlannedAt: new Date(0),
      plannedAt: new Date(101_000),
      count: 102,
      isRepeatedSkip: false,
      error: undefined,
      ranMs: undefined,
      process: undefined,
    });
    expect(await telemetry.total('lock.job.ticks', { 'lock.job.outcome': 'missed' })).toBe(102);
  });

  it('count the skips of a job as repeated if the run that causes them is old', async () => {
    const monitor = new SkipMonitor(locks, { name: 'import', ...SITE }, { log: jest.fn(), warn: jest.fn() });
    for (const ageMs of [1, 1, 600_000, 600_000])
      monitor.reportSkip(undefined, { id: 'run', since: locks[INTERNALS].taskRuntime.clock.wall() - ageMs });
    expect(await telemetry.total('lock.job.ticks', { 'lock.job.outcome': 'skipped' })).toBe(4);
    expect(await telemetry.total('lock.job.repeated_skips', { 'lock.job': 'import' })).toBe(2);
  });

  it('count the events of reservations without their owner, and count only a run as a held lock', async () => {
    const target = { key: 'seat:7', owner: 'ann' };
    await locks.reserve('seat:7', { ...SITE, owner: 'ann', ttlMs: 600_000 });
    await locks.extendReservation(target, { ...SITE, ttlMs: 600_000 });
    expect(await locks.runWithReservation(target, () => telemetry.total('lock.held'))).toBe(1);
    expect(await telemetry.total('lock.held')).toBe(0);
    await locks.releaseReservation(target, SITE);
    expect(await telemetry.points('lock.reservations')).toEqual(
      ['reserved', 'reservation-extended', 'reservation-released'].map((type) => ({
        attributes: { ...SUBJECT, 'lock.reservation.event': type },
        value: 1,
      })),
    );
  });

  it('count the present holders and waiters', async () => {
    const first = await locks.acquire('a', SITE);
    const second = locks.acquire('a', SITE);
    expect(await telemetry.points('lock.held')).toEqual([{ attributes: SUBJECT, value: 1, sum: undefined }]);
    expect(await telemetry.points('lock.waiting')).toEqual([{ attributes: SUBJECT, value: 1, sum: undefined }]);

    await first.release();
    await (await second).release();
    expect([await telemetry.total('lock.held'), await telemetry.total('lock.waiting')]).toEqual([0, 0]);
    // The second lock was handed over within the process.
    expect(await telemetry.total('lock.hold.duration')).toBe(2);
  });

  it('count each key of a lock of several keys as held, and one wait for all of them', async () => {
    const lock = await locks.acquire(['a', 'b', 'c']);
    expect([await telemetry.total('lock.held'), await telemetry.total('lock.wait.duration')]).toEqual([3, 1]);
    await lock.release();
    expect([await telemetry.total('lock.held'), await telemetry.total('lock.hold.duration')]).toEqual([0, 3]);
  });

  it('count the callers that get no lock, by reason', async () => {
    const lock = await locks.acquire('a');
    expect(await locks.tryAcquire('a', SITE)).toBeNull();
    await expect(locks.acquire('a', { waitMs: 20 })).rejects.toThrow(LockNotAcquiredError);
    await expect(locks.acquire('a', { signal: AbortSignal.timeout(20) })).rejects.toThrow('timeout');
    await expect(locks.run('b', () => locks.acquire('b'))).rejects.toThrow(LockReentrancyError);
    expect(await telemetry.total('lock.not_acquired', { 'error.type': 'busy', ...SUBJECT })).toBe(1);
    expect(await telemetry.total('lock.not_acquired', { 'error.type': 'busy' })).toBe(2);
    expect(await telemetry.total('lock.not_acquired', { 'error.type': 'aborted' })).toBe(1);
    expect(await telemetry.total('lock.not_acquired', { 'error.type': 'reentrancy' })).toBe(1);
    expect(await telemetry.total('lock.not_acquired')).toBe(4);
    // Their waits are measured, too.
    expect(await telemetry.total('lock.wait.duration', { 'error.type': 'busy' })).toBe(2);
    await lock.release();
    await locks.close();
    await expect(locks.acquire('a')).rejects.toThrow('closed');
    expect(await telemetry.total('lock.not_acquired', { 'error.type': 'backend' })).toBe(1);
    expect([await telemetry.total('lock.held'), await telemetry.total('lock.waiting')]).toEqual([0, 0]);
  });

  it('count a lost lock once, by reason, which its span shows, too', async () => {
    const backend = new TestingBackend();
    const own = new LockManager({ backend, name: 'orders' });
    await expect(own.run('a', SITE, () => backend.revoke('a'))).rejects.toThrow(LockLostError);
    const lost = { ...SUBJECT, 'lock.system': 'testing', 'error.type': 'not-found' };
    expect(await telemetry.points('lock.losses')).toEqual([{ attributes: lost, value: 1 }]);
    expect(await telemetry.points('lock.hold.duration')).toMatchObject([{ attributes: lost, value: 1 }]);
    expect(await telemetry.total('lock.held')).toBe(0);
    const { attributes, status } = telemetry.span('lock.hold Orders.ship');
    expect([attributes['error.type'], status.code]).toEqual(['not-found', SpanStatusCode.ERROR]);
    await own.close();
  });

  it('tell that the process let a lease end', async () => {
    const world = new TestCluster();
    const { locks: paused } = world.process({ leaseMs: 300 });
    const lock = await paused.acquire('a');
    world.clock.stall(1_000);
    await world.clock.advance(0);
    expect(lock.signal.aborted).toBe(true);
    expect(await telemetry.total('lock.losses', { 'lock.loss.cause': 'process' })).toBe(1);
    await paused.close();
  });

  it('count failed renewals and releases, and tell that the backend let a lease end', async () => {
    freezeTime();
    const backend = new FaultyBackend(new MemoryBackend({ expires: true }));
    const own = new LockManager({ backend, leaseMs: 3_000 });
    await own.acquire('a');
    backend.plan = injectAlways(['renew', 'withdraw'], 'fail');
    await (await own.acquire('b')).release();
    expect(await telemetry.total('lock.release.failures')).toBe(1);
    await advanceSeconds(4);
    expect(await telemetry.total('lock.renewal.failures')).toBeGreaterThan(0);
    expect(await telemetry.total('lock.losses', { 'lock.loss.cause': 'backend' })).toBe(1);
    await Promise.all([own.close(), advanceSeconds(30)]);
  });
});

describe('the number of series', () => {
  it('grows with the number of key templates, and a keyTemplate that throws adds none', async () => {
    stop();
    stop = observeLocks({
      keyTemplate: (key) => {
        if (key === 'odd') throw new Error('unknown key');
        return key.replace(/\d+/g, '{id}');
      },
    });
    await locks.run('order:1', () => undefined);
    await locks.run(['order:2', 'order:3', 'seat:7'], () => undefined);
    await locks.run('odd', () => undefined);
    const template = (name: string): Promise<number> =>
      telemetry.total('lock.wait.duration', { 'lock.key.template': name });
    expect([await template('order:{id}'), await template('order:{id} + seat:{id}')]).toEqual([1, 1]);
    expect(await telemetry.total('lock.hold.duration', { 'lock.key.template': 'order:{id}' })).toBe(3);
    expect(await telemetry.total('lock.wait.duration')).toBe(3);
  });
});

describe('observeLocks', () => {
  it('counts each lock once after two calls, until both are stopped', async () => {
    const stopAgain = observeLocks();
    await locks.run('a', () => undefined);
    stop();
    stop();
    await locks.run('a', () => undefined);
    expect(await telemetry.total('lock.wait.duration')).toBe(2);
    stopAgain();
    await locks.run('a', () => undefined);
    expect(await telemetry.total('lock.wait.duration')).toBe(2);
  });

  it('rejects a second call with another keyTemplate', () => {
    expect(() => observeLocks({ keyTemplate: (key) => key })).toThrow('with another keyTemplate');
    expect(() => observeLocks({ keyTemplate: 'order:*' as never })).toThrow('keyTemplate must be a function');
  });

  it('subscribes to no channel without an SDK', async () => {
    stop();
    await telemetry.stop();
    stop = observeLocks();
    const channels = ['nestjs-locked', ...['acquire', 'hold'].map((call) => `tracing:nestjs-locked:${call}:start`)];
    expect(channels.map((name) => hasSubscribers(name))).toEqual([false, false, false]);
    stop();
    telemetry = new Telemetry();
    stop = observeLocks();
    expect(channels.map((name) => hasSubscribers(name))).toEqual([true, true, true]);
    stop();
    expect(channels.map((name) => hasSubscribers(name))).toEqual([false, false, false]);
  });

  it('ignores the end of a lock or a wait that began before the call', async () => {
    stop();
    const held = await locks.acquire('a');
    const waiting = locks.acquire('a');
    stop = observeLocks();
    await held.release();
    const late = await waiting;
    expect([await telemetry.total('lock.held'), await telemetry.total('lock.waiting')]).toEqual([1, 0]);
    await late.release();
    expect(await telemetry.total('lock.held')).toBe(0);
  });
});

describe('the spans of a lock', () => {
  it('are children of the request span, and the spans of the body are children of the hold span', async () => {
    const lock = await inSpan('GET /orders', () =>
      locks.run('order:1', { operation: 'Orders.ship' }, async (lock) => {
        tracer().startSpan('INSERT').end();
        return lock;
      }),
    );
    const request = telemetry.span('GET /orders');
    const acquire = telemetry.span('lock.acquire Orders.ship');
    const hold = telemetry.span('lock.hold Orders.ship');
    expect([parentOf(acquire), parentOf(hold)]).toEqual([idOf(request), idOf(request)]);
    expect(parentOf(telemetry.span('INSERT'))).toBe(idOf(hold));
    expect(hold.attributes).toEqual({
      'lock.system': 'memory',
      'lock.service': 'orders',
      'lock.operation': 'Orders.ship',
      'lock.fencing_tokens': [String(lock.fencingToken)],
    });
    expect(acquire.attributes).toEqual(hold.attributes);
    expect(JSON.stringify([acquire.attributes, hold.attributes])).not.toContain('order:1');
    expect(telemetry.beginningsAndEnds).toEqual([
      'GET /orders begins',
      'lock.acquire Orders.ship begins',
      'lock.acquire Orders.ship ends',
      'lock.hold Orders.ship begins',
      'INSERT begins',
      'INSERT ends',
      'lock.hold Orders.ship ends',
      'GET /orders ends',
    ]);
  });

  it('do not change the context of the caller', async () => {
    await inSpan('request', async () => {
      const before = context.active();
      const lock = await locks.acquire('a');
      expect(context.active()).toBe(before);
      await lock.release();
      await locks.run('a', () => undefined);
      expect(context.active()).toBe(before);
    });
  });

  it('show the wait and the hold separately, as the metrics do in seconds', async () => {
    const first = await locks.acquire('a', { operation: 'first' });
    const second = locks.acquire('a', { operation: 'second' });
    await sleep(200);
    expect(telemetry.spans.map(({ name }) => name)).toEqual(['lock.acquire first']);
    await first.release();
    await (await second).release();
    expect(lasted(telemetry.span('lock.acquire second'))).toBeGreaterThan(190);
    expect(lasted(telemetry.span('lock.hold first'))).toBeGreaterThan(190);
    const [waits, holds] = [telemetry.span('lock.acquire second'), telemetry.span('lock.hold second')];
    expect(time(holds.startTime) - time(waits.startTime)).toBeGreaterThan(190);
    for (const name of ['lock.wait.duration', 'lock.hold.duration']) {
      const longest = Math.max(...(await telemetry.points(name)).map(({ sum }) => sum!));
      expect(longest).toBeGreaterThan(0.19);
      // In milliseconds, it would be more than 190.
      expect(longest).toBeLessThan(150);
    }
  });

  it('are two for a lock of several keys, and two more for a reentrant lock', async () => {
    const lock = await locks.acquire(['a', 'b']);
    await lock.release();
    expect(telemetry.spans).toHaveLength(2);
    expect(telemetry.span('lock.hold orders').attributes['lock.fencing_tokens']).toHaveLength(2);
    await locks.run('c', { operation: 'outer' }, () =>
      locks.run('c', { operation: 'inner', reentrant: true }, () => undefined),
    );
    expect(parentOf(telemetry.span('lock.hold inner'))).toBe(idOf(telemetry.span('lock.hold outer')));
  });

  it('show why a lock was not acquired, and include no hold span', async () => {
    const lock = await locks.acquire('secret');
    await expect(locks.acquire('secret', { operation: 'late', waitMs: 10 })).rejects.toThrow(LockNotAcquiredError);
    await lock.release();
    const { attributes, status } = telemetry.span('lock.acquire late');
    expect([attributes['error.type'], status]).toEqual(['busy', { code: SpanStatusCode.ERROR }]);
    expect(telemetry.spans.map(({ name }) => name)).not.toContain('lock.hold late');
  });

  it('have no error status if only the body fails', async () => {
    await expect(locks.run('a', () => Promise.reject(new Error('mine')))).rejects.toThrow('mine');
    expect(telemetry.span('lock.hold orders').status.code).toBe(SpanStatusCode.UNSET);
  });
});

describe('telemetry that fails', () => {
  it('does not affect locks, and is reported through diag', async () => {
    stop();
    await telemetry.stop();
    const fail = (): never => {
      throw new Error('the SDK failed');
    };
    telemetry = new Telemetry([{ onStart: fail, onEnd: fail, forceFlush: async () => {}, shutdown: async () => {} }]);
    stop = observeLocks();
    const errors = jest.fn();
    const logger: DiagLogger = { error: errors, warn: errors, info: () => {}, debug: () => {}, verbose: () => {} };
    diag.setLogger(logger);
    try {
      const held = await locks.run('a', (lock) => lock);
      await (await locks.acquire('a')).release();
      expect(held.signal.aborted).toBe(false);
      expect(await locks.inspect('a')).toEqual({ key: 'a', holders: [], waiters: [] });
      expect(errors).toHaveBeenCalledWith('nestjs-locked: telemetry of a lock failed', expect.any(Error));
      expect(await telemetry.total('lock.hold.duration')).toBe(2);
    } finally {
      diag.disable();
    }
  });
});

function inSpan<T>(name: string, body: () => Promise<T>): Promise<T> {
  return tracer().startActiveSpan(name, async (span) => {
    try {
      return await body();
    } finally {
      span.end();
    }
  });
}

function idOf(span: ReadableSpan): string {
  return span.spanContext().spanId;
}

function parentOf(span: ReadableSpan): string | undefined {
  return span.parentSpanContext?.spanId;
}

function time([seconds, nanoseconds]: ReadableSpan['startTime']): number {
  return seconds * 1_000 + nanoseconds / 1_000_000;
}

function lasted({ startTime, endTime }: ReadableSpan): number {
  return time(endTime) - time(startTime);
}
