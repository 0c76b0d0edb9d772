import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { LockModule, LockService } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { create, start } from '../../support/apps.js';
import { until } from '../../support/until.js';

/** Remembers what it was asked, and answers reports only while it is not silent. */
class WatchedBackend extends MemoryBackend {
  readonly calls: string[] = [];
  isSilent = false;

  override async publish(id: string, report: string | undefined): Promise<void> {
    if (this.isSilent) await new Promise(() => undefined);
    this.calls.push(report === undefined ? 'delete' : 'publish');
    return super.publish(id, report);
  }

  async close(): Promise<void> {
    this.calls.push('close');
  }
}

describe('a lock service', () => {
  afterEach(() => void jest.useRealTimers());

  it('reports while it has locks, and deletes its report before the backend is closed', async () => {
    const backend = new WatchedBackend();
    const app = await start({ imports: [LockModule.forRoot({ backend, drainMs: 0 })] });
    await app.get(LockService).acquire('a');
    await until('there is a report', async () => (await backend.reports()).length === 1);
    await app.close();
    expect(await backend.reports()).toEqual([]);
    expect(backend.calls.slice(-2)).toEqual(['delete', 'close']);
  });

  it('closes in time if the backend does not answer', async () => {
    const backend = new WatchedBackend();
    const app = await create({ imports: [LockModule.forRoot({ backend, drainMs: 0 })] });
    await app.init();
    await app.get(LockService).acquire('a');
    await until('there is a report', async () => (await backend.reports()).length === 1);
    backend.isSilent = true;
    const startedAt = performance.now();
    await app.close();
    expect(performance.now() - startedAt).toBeLessThan(4_000);
    expect(backend.calls).toContain('close');
  });

  it('lets a test run all its timers', async () => {
    jest.useFakeTimers();
    const app = await create({ imports: [LockModule.forRoot()] });
    await app.init();
    jest.runAllTimers();
    expect(jest.getTimerCount()).toBe(0);
    await app.close();
  });
});
