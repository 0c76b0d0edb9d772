import { describe, expect, it, jest } from '@jest/globals';
import { Test, type TestingModule } from '@nestjs/testing';
import { LockModule, type LockModuleOptions, LockService } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { INTERNALS } from '../../../../lib/core/api/internals.js';
import { readReports } from '../../../../lib/features/diagnostics/reports/process-report.js';
import { jobOperations } from '../../../../lib/features/jobs/records/job-operations.js';
import { LogCollector, advanceSeconds, flushEventLoop, freezeTime } from '../../../support/applications/apps.js';
import { trackPromise } from '../../../support/backends/test-cluster.js';
import { until } from '../../../support/time/until.js';
import { triggerReporter } from './trigger-reporter.js';

/** Remembers what it was asked, and answers reports only while it is not silent. */
class WatchedBackend extends MemoryBackend {
  readonly calls: string[] = [];
  isSilent = false;

  constructor() {
    super();
    const write = this.records.write.bind(this.records);
    this.records.write = async (name, next, expectedVersion) => {
      if (this.isSilent) await new Promise(() => undefined);
      this.calls.push(next === undefined ? 'delete' : 'publish');
      return write(name, next, expectedVersion);
    };
  }

  async close(): Promise<void> {
    this.calls.push('close');
  }
}

/** Starts an application without an HTTP server. */
async function start(options: LockModuleOptions = {}, log = new LogCollector()): Promise<TestingModule> {
  const module = await Test.createTestingModule({ imports: [LockModule.forRoot(options)] })
    .setLogger(log)
    .compile();
  return module.init();
}

describe('a lock service', () => {
  it('reports while it has locks, and writes its last report before the backend is closed', async () => {
    const backend = new WatchedBackend();
    const app = await start({ backend, drainMs: 0 });
    const lock = await app.get(LockService).acquire('a');
    // The last look before the report is left to the timer of the service.
    triggerReporter(app.get(LockService), 5);
    await until('there is a report', async () => (await readReports(backend.records)).length === 1);
    await lock.release();
    await app.close();
    expect(await readReports(backend.records)).toMatchObject([{ state: 'stopped' }]);
    expect(backend.calls.slice(-2)).toEqual(['publish', 'close']);
  });

  it('names the keys that are held after drainMs, and logs and reports their loss before it closes', async () => {
    freezeTime();
    const [backend, log] = [new WatchedBackend(), new LogCollector()];
    const app = await start({ backend }, log);
    const locks = app.get(LockService);
    void locks.run('payouts', () => new Promise(() => undefined));
    await locks.acquire('forgotten');
    await locks.run('finished', { minHoldMs: 600_000 }, () => undefined);
    void locks.drain();
    await advanceSeconds(60);
    const keys = ['payouts', 'forgotten'];
    expect(log.warnings).toEqual(keys.map((key) => expect.stringMatching(`drainMs is over.*: "${key}"`)));
    await app.close();
    expect(log.warnings.slice(2)).toEqual(keys.map((key) => expect.stringContaining(`lost: "${key}"`)));
    expect(await readReports(backend.records)).toMatchObject([
      { state: 'stopped', operations: [{ counts: { lost: [2] } }] },
    ]);
    expect(backend.calls.slice(-2)).toEqual(['publish', 'close']);
  });

  it('reports as working during its shutdown for as long as it holds a lock', async () => {
    const backend = new MemoryBackend();
    const app = await start({ backend, drainMs: 0 });
    const locks = app.get(LockService);
    const report = async (pollCount: number): Promise<unknown> => {
      triggerReporter(locks, pollCount);
      await flushEventLoop();
      return readReports(backend.records);
    };
    const first = await locks.acquire('first');
    await locks[INTERNALS].prepareClose();
    expect(await report(6)).toMatchObject([{ state: 'working', holding: [{ key: 'first' }] }]);
    await first.release();
    expect(await report(12)).toMatchObject([{ state: 'stopped' }]);
    await locks.acquire('second');
    expect(await report(1)).toMatchObject([{ state: 'working', holding: [{ key: 'second' }] }]);
    await app.close();
    expect(await readReports(backend.records)).toMatchObject([{ state: 'stopped' }]);
  });

  it('reports the key of a refused call, and marks that of a skipped job', async () => {
    const backend = new MemoryBackend();
    const app = await start({ backend, drainMs: 0 });
    const locks = app.get(LockService);
    jobOperations.add('Reports.send');
    await locks.acquire(['order', 'report']);
    await Promise.all([locks.tryAcquire('order'), locks.tryAcquire('report', { operation: 'Reports.send' })]);
    triggerReporter(locks, 6);
    const [report] = await readReports(backend.records);
    const isSkipByKey = Object.fromEntries(report!.examples.map(({ isSkip = false, key }) => [key, isSkip]));
    expect(isSkipByKey).toEqual({ order: false, report: true });
    await app.close();
  });

  it('closes in time if the backend does not answer', async () => {
    freezeTime();
    const backend = new WatchedBackend();
    const app = await start({ backend, drainMs: 0 });
    await app.get(LockService).acquire('a');
    triggerReporter(app.get(LockService), 6);
    expect(await readReports(backend.records)).toHaveLength(1);
    backend.isSilent = true;
    const closing = trackPromise(app.close());
    await advanceSeconds(4);
    expect(closing.state).toBe('fulfilled');
    expect(backend.calls).toContain('close');
  });

  it('lets a test run all its timers', async () => {
    jest.useFakeTimers();
    const app = await start();
    jest.runAllTimers();
    expect(jest.getTimerCount()).toBe(0);
    await app.close();
  });
});
