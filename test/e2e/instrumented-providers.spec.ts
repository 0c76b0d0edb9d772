// The option `instrument` of a new Nest project replaces each provider with a Proxy, which returns copies of its methods.
// compat/serial/observe.spec.ts runs the other suites in that way.
import { afterEach, expect, it, jest } from '@jest/globals';
import {
  Controller,
  Get,
  type INestApplication,
  Injectable,
  type ModuleMetadata,
  type NestInterceptor,
  UseInterceptors,
} from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { createObserveModule } from '@nestjs/observe';
import { Cron, ScheduleModule } from '@nestjs/schedule';
import { from, takeUntil } from 'rxjs';
import {
  getLockServiceToken,
  type LockErrorResponse,
  LockInterceptor,
  LockManager,
  LockModule,
  LockReentrancyError,
  LockService,
  OnOneInstance,
  WithoutOverlapping,
} from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import {
  advanceSeconds,
  closeApp,
  CriticalSection,
  freezeTime,
  getQueueCounts,
  held,
  LogCollector,
  until,
} from '../support/applications/apps.js';

const instrument = createObserveModule().ObserveInstrument!;
let app: INestApplication;
let log: LogCollector;

async function start(metadata: ModuleMetadata): Promise<void> {
  class AppModule {}
  log = new LogCollector();
  app = await NestFactory.create({ module: AppModule, ...metadata }, { instrument, logger: log, abortOnError: false });
  await app.listen(0, '127.0.0.1');
}

afterEach(() => closeApp(app));

it('LockInterceptor holds the lock of a handler that another interceptor has abandoned', async () => {
  const section = new CriticalSection();
  const abandon: NestInterceptor = {
    intercept: (_context, next) => next.handle().pipe(takeUntil(from(until(() => section.activeCount > 0)))),
  };

  @Controller()
  class Orders {
    @Get()
    @UseInterceptors(abandon, LockInterceptor('order'))
    ship(): Promise<void> {
      return section.run();
    }
  }
  await start({ imports: [LockModule.forRoot()], controllers: [Orders] });
  await fetch(await app.getUrl());
  const counts = await getQueueCounts(app.get(LockService), 'order');
  section.open();
  expect([counts, log.warnings]).toEqual([held, []]);
});

it('a job that a factory provides again is one job, whose skipped tick is not also completed', async () => {
  freezeTime();
  const key = jest.fn(() => 'report');

  @Injectable()
  class Reports {
    @Cron('0 * * * * *')
    @OnOneInstance({ key })
    @WithoutOverlapping()
    async send(): Promise<void> {}
  }
  const again = { provide: 'again', inject: [Reports], useFactory: (reports: Reports) => reports };
  await start({ imports: [ScheduleModule.forRoot(), LockModule.forRoot()], providers: [Reports, again] });
  const outcomes: string[] = [];
  app.get(LockService).subscribe((event) => event.type === 'tick' && outcomes.push(event.outcome));
  await app.get(LockService).run('report', () => advanceSeconds(65));
  expect([...new Set(outcomes)]).toEqual(['skipped']);
  expect(key).toHaveBeenCalledTimes(1);
});

it('an injected backend is the same backend as the object itself', async () => {
  let closeCount = 0;
  const backend = Object.assign(new MemoryBackend(), { close: async () => void (closeCount += 1) });
  const errorResponseFactory = (_error: unknown, response: LockErrorResponse): LockErrorResponse => response;
  class BackendModule {}
  const injected = LockModule.forRootAsync({
    imports: [{ module: BackendModule, providers: [{ provide: 'backend', useValue: backend }], exports: ['backend'] }],
    inject: ['backend'],
    useFactory: (proxy: MemoryBackend) => ({ backend: proxy, errorResponseFactory }),
  });
  await start({ imports: [injected, LockModule.forRoot({ name: 'other', backend, errorResponseFactory })] });
  const other = app.get<LockManager>(getLockServiceToken('other'));
  const nested = app.get(LockService).run('a', () => other.run('a', { waitMs: 0 }, () => undefined));
  await expect(nested).rejects.toThrow(LockReentrancyError);
  await other.close();
  expect(closeCount).toBe(0);
});
