import { Readable } from 'node:stream';
import { beforeEach, describe, expect, it } from '@jest/globals';
import { Controller, Get, type NestInterceptor, StreamableFile, type Type, UseInterceptors } from '@nestjs/common';
import { LockInterceptor, LockModule, LockService } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import {
  catchError,
  concatMap,
  concatWith,
  defaultIfEmpty,
  from,
  ignoreElements,
  lastValueFrom,
  map,
  NEVER,
  type OperatorFunction,
  retry,
  Subject,
  takeUntil,
} from 'rxjs';
import { CriticalSection, flushEventLoop, startHttpApp, until } from '../support/applications/apps.js';

let steps: string[];
let handler: CriticalSection;
let database: CriticalSection;
let backend: TestingBackend;

beforeEach(() => {
  [steps, handler, database, backend] = [[], new CriticalSection(), new CriticalSection(), new TestingBackend()];
});

const commit = () => database.run().then(() => steps.push('commit'));
const fail = () => Promise.reject(new Error('conflict'));
const createInterceptor = (operator: OperatorFunction<unknown, unknown>): NestInterceptor => ({
  intercept: (_context, next) => next.handle().pipe(operator),
});
const transaction = createInterceptor((values) => from(lastValueFrom(values).then(commit)));

/** Sends a request, and resolves when its handler runs. The result lets an outer interceptor give up on it. */
async function begin(inner: readonly (NestInterceptor | Type)[], getResult: () => unknown = () => 'result') {
  const timeouts = new Subject<void>();
  const timeLimit = createInterceptor((values) => values.pipe(takeUntil(timeouts), defaultIfEmpty('late')));

  @Controller()
  class Wallets {
    @Get()
    @UseInterceptors(timeLimit, LockInterceptor('wallet'), ...inner)
    deposit(): Promise<unknown> {
      return handler.run().then(getResult);
    }
  }

  const imports = [LockModule.forRoot({ backend, leaseMs: 600_000, drainMs: 0 })];
  const client = await startHttpApp({ imports, controllers: [Wallets] });
  const response = client('/');
  await until(() => handler.activeCount === 1);
  void client.app.get(LockService).run('wallet', () => steps.push('next holder'));
  return async (): Promise<void> => {
    timeouts.next();
    await response;
  };
}

async function open(...sections: CriticalSection[]): Promise<void> {
  for (const section of sections) {
    section.open();
    await flushEventLoop();
  }
}

describe('after an outer interceptor has given up on a started handler', () => {
  describe.each(['handler', 'commit'])('during the %s', (moment) => {
    it.each([
      { form: 'a transaction around the handler', inner: [transaction] },
      { form: 'a transaction behind a second lock', inner: [LockInterceptor('other'), transaction] },
      { form: 'concatMap()', inner: [createInterceptor(concatMap(commit))] },
      { form: 'an emitted promise', inner: [createInterceptor(map(commit))] },
    ])('$form commits under the lock', async ({ inner }) => {
      const giveUp = await begin(inner);
      if (moment === 'commit') await open(handler);
      await giveUp();
      await open(handler, database);
      expect(steps).toEqual(['commit', 'next holder']);
    });
  });

  it.each<[string, OperatorFunction<unknown, unknown>, () => unknown]>([
    ['the commit fails', concatMap(fail), () => 1],
    ['an emitted promise rejects', map(fail), () => 1],
    ['an interceptor drops the result', ignoreElements(), () => 1],
    ['an interceptor continues after the result', concatWith(NEVER), () => 1],
    ['an interceptor waits after an error of the handler', catchError(() => NEVER), fail],
    ['the handler resolves to a quiet stream', map(String), () => NEVER],
  ])('the key becomes free if %s', async (_name, operator, getResult) => {
    const giveUp = await begin([createInterceptor(operator)], getResult);
    await giveUp();
    await open(handler);
    expect(steps).toEqual(['next holder']);
  });

  it('the key becomes free if the result has already been passed on', async () => {
    const giveUp = await begin([createInterceptor(concatWith(NEVER))]);
    await open(handler);
    await giveUp().then(flushEventLoop);
    expect(steps).toEqual(['next holder']);
  });

  it('an inner retry neither starts the handler again nor keeps the key', async () => {
    const retries = new Subject<void>();
    const giveUp = await begin([
      createInterceptor(retry({ delay: () => retries })),
      createInterceptor(concatMap(fail)),
    ]);
    await giveUp();
    await open(handler);
    retries.next();
    await flushEventLoop();
    expect([handler.entryCount, steps]).toEqual([1, ['next holder']]);
  });

  it('a file that an interceptor opens for the result is closed', async () => {
    const file = Readable.from('content');
    const giveUp = await begin([createInterceptor(map(() => new StreamableFile(file)))]);
    await giveUp();
    await open(handler);
    expect([file.destroyed, steps]).toEqual([true, ['next holder']]);
  });

  it.each([
    { moment: 'before', onLost: 'throw' },
    { moment: 'after', onLost: 'throw' },
    { moment: 'after', onLost: 'ignore' },
  ] as const)('no commit begins if a lock is lost $moment that (onLost: $onLost)', async ({ moment, onLost }) => {
    const giveUp = await begin([LockInterceptor('other', { onLost }), createInterceptor(concatMap(commit))]);
    if (moment === 'after') await giveUp();
    await backend.revoke('wallet');
    await giveUp();
    await open(handler, database);
    expect(steps).toEqual(['next holder']);
  });
});
