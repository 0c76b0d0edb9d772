import { EventEmitter, on } from 'node:events';
import { Readable } from 'node:stream';
import { afterEach, describe, expect, it, jest } from '@jest/globals';
import { Controller, Get, StreamableFile, UseInterceptors } from '@nestjs/common';
import { from, lastValueFrom, Observable } from 'rxjs';
import { Locked, LockInterceptor, LockLostError, LockModule, LockService } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { systemClock } from '../../lib/utils/clock.js';
import { captureError, flushEventLoop, startApp, until } from '../support/applications/apps.js';

const LEASE_MS = 600_000;

@Controller()
class Reports {
  isWorking = false;
  mayEnd = false;

  @Locked('a')
  async *generate(): AsyncGenerator<void> {
    yield await this.work();
  }

  @Locked('a')
  async read(): Promise<Readable> {
    return Readable.from(this.produce());
  }

  @Locked('a')
  observe(): Observable<void> {
    // As a method does that another decorator has made async.
    return this.work() as never;
  }

  @Get()
  @UseInterceptors(LockInterceptor('a'))
  async handle(): Promise<void> {
    await this.work();
  }

  @Locked('a')
  async listen(): Promise<AsyncIterator<unknown>> {
    return on(new EventEmitter(), 'never');
  }

  @Locked('a')
  async download(): Promise<StreamableFile> {
    return new StreamableFile('text' as never);
  }

  private async *produce(): AsyncGenerator<string> {
    await this.work();
    yield 'line';
  }

  private async work(): Promise<void> {
    this.isWorking = true;
    await until(() => this.mayEnd);
  }
}

async function start() {
  // The backend keeps the real clock.
  const clock = { ...systemClock };
  const backend = new MemoryBackend({ clock, expires: true });
  const app = await startApp({ imports: [LockModule.forRoot({ backend, leaseMs: LEASE_MS })], controllers: [Reports] });
  const locks = app.get(LockService);
  const expireLease = async (): Promise<void> => {
    jest.spyOn(systemClock, 'now').mockImplementation(() => clock.now() + LEASE_MS);
    jest.spyOn(systemClock, 'wall').mockImplementation(() => clock.wall() + LEASE_MS);
    // A call for the key makes the service look at its clock.
    await locks.tryAcquire('a');
    await flushEventLoop();
  };
  return { app, reports: app.get(Reports), expireLease, isLocked: async () => (await backend.inspect('a')).length > 0 };
}

afterEach(() => void jest.restoreAllMocks());

type World = Awaited<ReturnType<typeof start>>;

describe('a lease that ends only in the view of its process', () => {
  it.each<[string, (world: World) => Promise<unknown>]>([
    ['a generator', ({ reports }) => captureError(reports.generate().next())],
    ['a Node.js stream', async ({ reports }) => captureError((await reports.read()).toArray())],
    ['a promise in place of an Observable', ({ reports }) => captureError(lastValueFrom(from(reports.observe())))],
  ])('leaves the key with the running work of %s', async (_, call) => {
    const world = await start();
    expect(await loseLeaseDuring(world, call(world))).toBeInstanceOf(LockLostError);
  });

  it('leaves the key with the handler of a LockInterceptor', async () => {
    const world = await start();
    const errors: unknown[] = [];
    world.app.useLogger({ log: () => undefined, warn: () => undefined, error: (error) => errors.push(error) });
    await world.app.listen(0, '127.0.0.1');
    expect(await loseLeaseDuring(world, fetch(await world.app.getUrl()))).toMatchObject({ status: 500 });
    expect(String(errors)).toContain('was lost');
  });

  it('frees the key of an iterator that only waits for an event', async () => {
    const { reports, expireLease, isLocked } = await start();
    const events = await reports.listen();
    const failures = Promise.all([captureError(events.next()), captureError(events.next())]);
    await expireLease();
    expect(await failures).toEqual([expect.any(LockLostError), expect.any(LockLostError)]);
    await until(async () => !(await isLocked()));
  });
});

it('frees the key of a StreamableFile that has no stream', async () => {
  const { reports, isLocked } = await start();
  await captureError(reports.download());
  expect(await isLocked()).toBe(false);
});

async function loseLeaseDuring({ reports, expireLease, isLocked }: World, call: Promise<unknown>): Promise<unknown> {
  await until(() => reports.isWorking);
  await expireLease();
  const wasLocked = await isLocked();
  reports.mayEnd = true;
  await until(async () => !(await isLocked()));
  expect(wasLocked).toBe(true);
  return call;
}
