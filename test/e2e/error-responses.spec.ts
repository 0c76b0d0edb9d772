import assert from 'node:assert';
import { beforeEach, describe, expect, it } from '@jest/globals';
import { type ArgumentsHost, Catch, ConflictException, Controller, type ExceptionFilter, Get } from '@nestjs/common';
import { ExternalContextCreator } from '@nestjs/core';
import { type BackendClaim } from 'nestjs-locked/backend';
import {
  LockConfigError,
  Locked,
  LockError,
  type LockErrorResponse,
  LockErrorFilter,
  LockLostError,
  LockModule,
  type LockModuleOptions,
  LockReentrancyError,
  LockService,
  LockNotAcquiredError,
} from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import {
  type HttpClient,
  closeApp,
  createApp,
  captureError,
  LogCollector,
  advanceSeconds,
  getStartupProblems,
  getQueueCounts,
  startHttpApp,
  freezeTime,
  until,
} from '../support/applications/apps.js';

/** A backend in memory that fails as if it had a server which cannot be reached. */
class UnreachableBackend extends MemoryBackend {
  private wasAsked = false;

  override claim(...args: Parameters<MemoryBackend['claim']>): BackendClaim {
    const attempt = async (): Promise<never> => {
      this.wasAsked = true;
      throw new Error('connect ECONNREFUSED 10.0.0.3:6379');
    };
    return { ...super.claim(...args), attempt };
  }

  /** Waits for the first attempt, and then lets time pass until the caller has given up. */
  async exhaustRetries(): Promise<void> {
    await until(() => this.wasAsked);
    await advanceSeconds(5);
  }
}

beforeEach(freezeTime);

@Controller()
class Shop {
  constructor(private readonly locks: LockService) {}

  @Get('busy')
  @Locked('secret-key', { waitMs: 0 })
  async busy(): Promise<void> {}

  @Get('patient')
  @Locked('secret-key', { waitMs: 1_050 })
  async patient(): Promise<void> {}

  @Get('unreserved')
  async unreserved(): Promise<void> {
    await this.locks.runWithReservation({ key: 'seat', owner: 'ann' }, () => undefined);
  }

  @Get('lost')
  @Locked('other', { maxHoldMs: 20 })
  async lost(): Promise<void> {
    await advanceSeconds(1);
  }

  @Get('nested')
  @Locked('nested')
  async nested(): Promise<void> {
    await this.inner();
  }

  @Locked('nested')
  async inner(): Promise<void> {}

  @Get('keyless')
  @Locked(() => '')
  async keyless(): Promise<void> {}

  @Get('conflict')
  @Locked('conflict')
  async conflict(): Promise<never> {
    throw new ConflictException({ mine: true });
  }

  @Get('bug')
  @Locked('bug')
  async bug(): Promise<never> {
    throw new TypeError('mine');
  }
}

async function shop(options: LockModuleOptions = {}, log = new LogCollector()): Promise<HttpClient> {
  const send = await startHttpApp({ imports: [LockModule.forRoot(options)], controllers: [Shop] }, log);
  if (options.backend === undefined) await send.app.get(LockService).acquire('secret-key');
  return send;
}

async function answerOf(
  send: HttpClient,
  path: string,
): Promise<[status: number, retryAfter: string | null, body: unknown]> {
  const answer = await send(path);
  return [answer.status, answer.headers.get('retry-after'), await answer.json()];
}

describe('an HTTP client', () => {
  it('gets 423 with Retry-After if the key is locked', async () => {
    const log = new LogCollector();
    const send = await shop({}, log);
    const message = expect.stringContaining('locked by another request') as unknown;
    const busy = { statusCode: 423, code: 'LOCK_NOT_ACQUIRED', message };
    expect(await answerOf(send, '/busy')).toEqual([423, '1', busy]);
    const patient = answerOf(send, '/patient');
    await until(async () => (await getQueueCounts(send.app.get(LockService), 'secret-key')).waiters === 1);
    await advanceSeconds(2);
    expect(await patient).toEqual([423, '2', busy]);
    expect(log.errors).toEqual([]);
  });

  it('gets 423 without Retry-After if it has no reservation', async () => {
    const body = { statusCode: 423, code: 'LOCK_NOT_ACQUIRED', message: expect.stringContaining('not reserved') };
    expect(await answerOf(await shop(), '/unreserved')).toEqual([423, null, body]);
  });

  it('gets 503 without details of the server if the backend fails', async () => {
    const log = new LogCollector();
    const backend = new UnreachableBackend();
    const send = await shop({ backend, leaseMs: 100 }, log);
    const [[status, retryAfter, body]] = await Promise.all([answerOf(send, '/busy'), backend.exhaustRetries()]);
    expect([status, retryAfter]).toEqual([503, '1']);
    expect(body).toMatchObject({ statusCode: 503, code: 'LOCK_BACKEND' });
    expect(JSON.stringify(body)).not.toMatch(/ECONNREFUSED|secret-key/);
    expect(log.errors).toEqual([]);
    expect(log.warnings.filter((line) => line.includes('LockErrorFilter'))).toEqual([
      expect.stringContaining('ECONNREFUSED'),
    ]);
  });

  it('gets 500 if the backend fails for a lock that a locked method needs, because the method has run in part', async () => {
    @Controller()
    class Payments {
      @Get()
      @Locked('order')
      async charge(): Promise<void> {
        await this.book();
      }

      @Locked('account', { service: 'accounts', waitMs: 0 })
      async book(): Promise<void> {}
    }
    const backend = new UnreachableBackend();
    const accounts = LockModule.forRoot({ name: 'accounts', backend, leaseMs: 100 });
    const send = await startHttpApp({ imports: [LockModule.forRoot(), accounts], controllers: [Payments] });
    const [answer] = await Promise.all([answerOf(send, '/'), backend.exhaustRetries()]);
    expect(answer).toMatchObject([500, null, { statusCode: 500, code: 'LOCK_BACKEND' }]);
  });

  it.each([
    ['/lost', 'LOCK_LOST', LockLostError],
    ['/nested', 'LOCK_REENTRANCY', LockReentrancyError],
    ['/keyless', 'LOCK_CONFIG', LockConfigError],
  ])('gets 500 for %s, and the error is logged', async (path, code, type) => {
    const log = new LogCollector();
    expect(await answerOf(await shop({}, log), path)).toMatchObject([500, null, { statusCode: 500, code }]);
    expect(log.errors).toEqual([expect.any(type)]);
  });

  it('gets the errors of the handler unchanged', async () => {
    const send = await shop();
    expect(await answerOf(send, '/conflict')).toEqual([409, null, { mine: true }]);
    expect(await answerOf(send, '/bug')).toMatchObject([500, null, { message: 'Internal server error' }]);
  });
});

describe('errorResponseFactory', () => {
  it('replaces the default response, unless it returns undefined', async () => {
    const send = await shop({
      errorResponseFactory: (error, usual) => {
        if (!(error instanceof LockNotAcquiredError)) return undefined;
        return { ...usual, status: 409, message: `${error.key} is taken`, details: { ahead: error.ahead } };
      },
    });
    const body = { statusCode: 409, code: 'LOCK_NOT_ACQUIRED', message: 'secret-key is taken', ahead: 1 };
    expect(await answerOf(send, '/busy')).toEqual([409, '1', body]);
    expect(await answerOf(send, '/keyless')).toMatchObject([500, null, { code: 'LOCK_CONFIG' }]);
  });

  it('may come from the factory of a named module', async () => {
    const module = LockModule.forRootAsync({
      name: 'other',
      useFactory: async () => ({ errorResponseFactory: () => ({ status: 418, code: 'MINE', message: 'mine' }) }),
    });
    const send = await startHttpApp({ imports: [LockModule.forRoot(), module], controllers: [Shop] });
    expect(await answerOf(send, '/keyless')).toEqual([418, null, { statusCode: 418, code: 'MINE', message: 'mine' }]);
  });

  it.each<[string, (usual: LockErrorResponse) => unknown]>([
    ['a promise', async (usual) => usual],
    ['no status', (usual) => ({ ...usual, status: undefined })],
    ['a success status', (usual) => ({ ...usual, status: 200 })],
    ['no code', (usual) => ({ ...usual, code: 1 })],
    ['an invalid retryAfterSeconds', (usual) => ({ ...usual, retryAfterSeconds: '1\r\nSet-Cookie: a=b' })],
    ['details that JSON cannot represent', (usual) => ({ ...usual, details: { fencingToken: 5n } })],
    ['null', () => null],
    ['nothing, because it throws', () => assert.fail('mine')],
  ])('falls back to the default response if it returns %s, and the mistake is logged', async (_result, mistaken) => {
    const log = new LogCollector();
    const errorResponseFactory = (_error: unknown, usual: LockErrorResponse): never => mistaken(usual) as never;
    expect(await answerOf(await shop({ errorResponseFactory }, log), '/busy')).toMatchObject([
      423,
      '1',
      { statusCode: 423 },
    ]);
    expect(String(log.errors[0])).toMatch(/errorResponseFactory must return|BigInt|mine/);
  });

  it('fails the start if two modules have one', async () => {
    const imports = ['default', 'other'].map((name) =>
      LockModule.forRoot({ name, errorResponseFactory: () => undefined }),
    );
    expect(await getStartupProblems({ imports })).toEqual([
      expect.stringContaining('Several LockModules set errorResponseFactory'),
    ]);
  });
});

describe('a filter of the application', () => {
  @Catch(LockNotAcquiredError)
  class Teapot implements ExceptionFilter {
    catch(_error: LockNotAcquiredError, host: ArgumentsHost): void {
      host.switchToHttp().getResponse().status(418).json({ error: 'busy' });
    }
  }

  it('takes precedence if it is passed to useGlobalFilters', async () => {
    const app = await createApp({ imports: [LockModule.forRoot()], controllers: [Shop] });
    app.useGlobalFilters(new Teapot());
    await app.listen(0, '127.0.0.1');
    await app.get(LockService).acquire('secret-key');
    const response = await fetch(`${await app.getUrl()}/busy`);
    expect([response.status, await response.json()]).toEqual([418, { error: 'busy' }]);
    await closeApp(app);
  });
});

describe('LockErrorFilter', () => {
  const error = new LockNotAcquiredError('secret-key', { waitedMs: 5, ahead: 1 });

  it('rethrows the error in a context of an unknown type', async () => {
    const { app } = await shop();
    const [handlers, context, none] = [app.get(Shop), app.get(ExternalContextCreator), undefined];
    const call = context.create(handlers, handlers.busy, 'busy', none, none, none, none, none, 'bot');
    expect(await captureError(call() as Promise<unknown>)).toBeInstanceOf(LockNotAcquiredError);
  });

  it('catches the lock errors of every copy of this package, and no other errors', () => {
    const [caught] = Reflect.getMetadata('__filterCatchExceptions__', LockErrorFilter) as [new () => unknown];
    const copy = Object.defineProperty(new Error('busy'), Symbol.for('nestjs-locked:LockError'), { value: true });
    for (const lockError of [error, new LockLostError('key', 'closed'), copy]) expect(lockError).toBeInstanceOf(caught);
    expect(copy).not.toBeInstanceOf(LockError);
    for (const other of [new Error('mine'), new ConflictException(), undefined, null, 'text']) {
      expect(other instanceof caught).toBe(false);
    }
  });
});
