import { AsyncResource } from 'node:async_hooks';
import { describe, expect, it } from '@jest/globals';
import {
  type CallHandler,
  type CanActivate,
  ConflictException,
  Controller,
  type ExecutionContext,
  Get,
  Injectable,
  type MessageEvent,
  type MiddlewareConsumer,
  Module,
  type NestInterceptor,
  type NestModule,
  type PipeTransform,
  Post,
  Query,
  Scope,
  Sse,
  StreamableFile,
  type Type,
  UnauthorizedException,
  UseGuards,
  UseInterceptors,
} from '@nestjs/common';
import { DiscoveryService, ModulesContainer } from '@nestjs/core';
import { ExecutionContextHost } from '@nestjs/core/helpers/execution-context-host.js';
import { GqlExecutionContext } from '@nestjs/graphql';
import {
  concatWith,
  EMPTY,
  lastValueFrom,
  map,
  Observable,
  of,
  retry,
  Subject,
  takeUntil,
  timeout,
  toArray,
} from 'rxjs';
import { LockConfigError, LockInterceptor, LockModule, LockService } from 'nestjs-locked';
import {
  flushEventLoop,
  type HttpClient,
  emptyQueue,
  captureError,
  LogCollector,
  getStartupProblems,
  getQueueCounts,
  CriticalSection,
  startHttpApp,
  until,
} from '../support/applications/apps.js';

interface UserRequest {
  user?: string;
  readonly headers: Readonly<Record<string, string>>;
}

@Injectable()
class UserGuard implements CanActivate {
  canActivate(context: ExecutionContext): boolean {
    const request = context.switchToHttp().getRequest<UserRequest>();
    const user = request.headers['x-user'];
    if (user !== undefined) request.user = user;
    return true;
  }
}

function cartOf(context: ExecutionContext): string {
  const { user } = context.switchToHttp().getRequest<UserRequest>();
  if (user === undefined) throw new UnauthorizedException();
  return `cart:${user}`;
}

let room = new CriticalSection();
let events = new Subject<MessageEvent>();

@Injectable()
class GiveUp implements NestInterceptor {
  intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
    return next.handle().pipe(timeout(50));
  }
}

abstract class SlowHandlers {
  @Get('promise')
  async promise(): Promise<void> {
    await room.run();
  }

  @Get('observable')
  observable(): Observable<MessageEvent> {
    return events;
  }
}

@Controller('impatient')
@UseInterceptors(GiveUp, LockInterceptor('impatient'))
class ImpatientController extends SlowHandlers {}

/** Its timeout is inside of the lock. */
@Controller('hasty')
@UseInterceptors(LockInterceptor('impatient'), GiveUp)
class HastyController extends SlowHandlers {}

@Controller('cart')
@UseGuards(UserGuard)
class CartController {
  @Post()
  @UseInterceptors(LockInterceptor(cartOf))
  async add(): Promise<string> {
    await room.run();
    return String(LockService.current()?.key);
  }

  @Post('skip')
  @UseInterceptors(LockInterceptor(cartOf, { onBusy: 'skip' }))
  async skip(): Promise<string> {
    return 'added';
  }

  @Post('conflict')
  @UseInterceptors(LockInterceptor(cartOf))
  async conflict(): Promise<never> {
    throw new ConflictException('mine');
  }

  @Post('nameless')
  @UseInterceptors(LockInterceptor((context) => `cart:${context.switchToHttp().getRequest<UserRequest>().user}`))
  async nameless(): Promise<string> {
    return 'added';
  }

  @Post('several')
  @UseInterceptors(LockInterceptor(['b', 'a']))
  async several(): Promise<readonly string[] | undefined> {
    return LockService.current()?.keys;
  }

  @Sse('events')
  @UseInterceptors(LockInterceptor('events'))
  events(): Observable<MessageEvent> {
    return events;
  }
}

@Controller({ path: 'scoped', scope: Scope.REQUEST })
@UseInterceptors(LockInterceptor('scoped'))
class ScopedController {
  @Get()
  async get(): Promise<string> {
    await room.run();
    return String(LockService.current()?.key);
  }
}

const shop = { imports: [LockModule.forRoot()], controllers: [CartController, ScopedController] };

async function open(log?: LogCollector): Promise<{ send: HttpClient; locks: LockService }> {
  room = new CriticalSection();
  events = new Subject();
  const send = await startHttpApp(shop, log);
  return { send, locks: send.app.get(LockService) };
}

const post = (user: string, signal?: AbortSignal): RequestInit => {
  return { method: 'POST', headers: { 'x-user': user }, ...(signal && { signal }) };
};

describe('LockInterceptor', () => {
  it('runs one handler at a time for a key that guards have added to the request', async () => {
    const { send, locks } = await open();
    const answers = [send('/cart', post('ann')), send('/cart', post('ann')), send('/cart', post('ben'))];
    await until(async () => (await getQueueCounts(locks, 'cart:ann')).waiters === 1 && room.activeCount === 2);
    room.open();
    const texts = await Promise.all(answers.map(async (answer) => (await answer).text()));
    expect(texts).toEqual(['cart:ann', 'cart:ann', 'cart:ben']);
    expect(room.maxConcurrent).toBe(2);
    expect(await getQueueCounts(locks, 'cart:ann')).toEqual(emptyQueue);
  });

  it('accepts fixed keys, and locks whole controllers of any scope', async () => {
    const { send, locks } = await open();
    expect(await (await send('/cart/several', post('ann'))).json()).toEqual(['a', 'b']);
    const answers = [send('/scoped'), send('/scoped')];
    await until(async () => (await getQueueCounts(locks, 'scoped')).waiters === 1 && room.activeCount === 1);
    room.open();
    expect(await Promise.all(answers.map(async (answer) => (await answer).text()))).toEqual(['scoped', 'scoped']);
    expect(room.maxConcurrent).toBe(1);
  });

  it('passes on the errors of the handler and of the key function', async () => {
    const { send, locks } = await open();
    const answer = await send('/cart/conflict', post('ann'));
    expect([answer.status, await answer.json()]).toMatchObject([409, { message: 'mine' }]);
    expect((await send('/cart', { method: 'POST' })).status).toBe(401);
    expect(await getQueueCounts(locks, 'cart:ann')).toEqual(emptyQueue);
  });

  it("sends an empty response if the key is locked and onBusy is 'skip'", async () => {
    const { send, locks } = await open();
    await locks.acquire('cart:ann');
    const answer = await send('/cart/skip', post('ann'));
    expect([answer.status, await answer.text()]).toEqual([201, '']);
    expect(await (await send('/cart/skip', post('ben'))).text()).toBe('added');
  });

  it('does not run the handler if the key was made of a value that is undefined', async () => {
    const log = new LogCollector();
    const { send } = await open(log);
    const anonymous = { method: 'POST', headers: { authorization: 'Bearer undefined' } };
    expect((await send('/cart/nameless', anonymous)).status).toBe(500);
    expect(String(log.errors[0])).toContain('CartController.nameless: key "cart:undefined"');
    // The client has sent this word itself.
    expect(await (await send('/cart/nameless?user=undefined', anonymous)).text()).toBe('added');
  });

  it('passes on a stream or more values that an inner interceptor makes of a plain result', async () => {
    const toFile: NestInterceptor = {
      intercept: (_context, next) => next.handle().pipe(map((text: string) => new StreamableFile(Buffer.from(text)))),
    };
    const append: NestInterceptor = { intercept: (_context, next) => next.handle().pipe(concatWith(of('second'))) };
    const join: NestInterceptor = { intercept: (_context, next) => next.handle().pipe(toArray()) };

    @Controller()
    class Reports {
      @Get('file')
      @UseInterceptors(LockInterceptor('report'), toFile)
      file(): string {
        return 'report';
      }

      @Get('values')
      @UseInterceptors(join, LockInterceptor('report'), append)
      values(): string {
        return 'first';
      }
    }
    const get = await startHttpApp({ imports: [LockModule.forRoot()], controllers: [Reports] });
    expect(await (await get('/file')).text()).toBe('report');
    expect(await (await get('/values')).json()).toEqual(['first', 'second']);
  });

  it('fails the start without LockModule, or with an unknown service name', async () => {
    @Controller()
    @UseInterceptors(LockInterceptor('key', { service: 'zk' }))
    class Named {}

    expect(String(await getStartupProblems({ controllers: [CartController] }))).toContain('LockModule.forRoot()');
    expect(String(await getStartupProblems({ imports: [LockModule.forRoot()], controllers: [Named] }))).toContain(
      "'zk'",
    );
  });

  it('checks its key and its options when it is created', () => {
    expect(() => LockInterceptor('key', { waitMs: -1 })).toThrow(LockConfigError);
    expect(() => LockInterceptor('')).toThrow(LockConfigError);
  });
});

it('holds the lock until a promise that an inner interceptor emits has settled', async () => {
  const emitPromise: NestInterceptor = {
    intercept: (_context, next) => of(flushEventLoop().then(() => lastValueFrom(next.handle()))),
  };

  @Controller()
  class Carts {
    @Get()
    @UseInterceptors(LockInterceptor('cart'), emitPromise)
    async find(@Query('fails') fails?: string): Promise<string> {
      if (fails) throw new ConflictException();
      return `held: ${LockService.current()?.held}`;
    }
  }
  const client = await startHttpApp({ imports: [LockModule.forRoot()], controllers: [Carts] });
  expect(await (await client('/')).text()).toBe('held: true');
  expect((await client('/?fails=1')).status).toBe(409);
  expect(await getQueueCounts(client.app.get(LockService), 'cart')).toEqual(emptyQueue);
});

it('keeps the lock for an emitted promise that waits behind a rejected one', async () => {
  const section = new CriticalSection();
  const emitTwo: NestInterceptor = {
    intercept: () =>
      of(
        flushEventLoop().then(() => Promise.reject(new ConflictException())),
        section.run(),
      ),
  };

  @Controller()
  class Carts {
    @Get()
    @UseInterceptors(LockInterceptor('cart'), emitTwo)
    find(): void {}
  }
  const client = await startHttpApp({ imports: [LockModule.forRoot()], controllers: [Carts] });
  const locks = client.app.get(LockService);
  expect((await client('/')).status).toBe(409);
  expect(await getQueueCounts(locks, 'cart')).toMatchObject({ holders: 1 });
  section.open();
  await until(async () => (await getQueueCounts(locks, 'cart')).holders === 0);
});

describe('the disconnection of an HTTP client', () => {
  it('keeps its request out of the queue if a guard still runs', async () => {
    @Injectable()
    class SlowGuard implements CanActivate {
      static entered = false;
      static passed = false;

      async canActivate(context: ExecutionContext): Promise<boolean> {
        const response = context.switchToHttp().getResponse<{ readonly destroyed: boolean }>();
        SlowGuard.entered = true;
        await until(() => response.destroyed);
        return (SlowGuard.passed = true);
      }
    }

    @Controller()
    class Slow {
      @Get()
      @UseGuards(SlowGuard)
      @UseInterceptors(LockInterceptor('slow'))
      async get(): Promise<void> {
        room.enter();
      }
    }
    const send = await startHttpApp({ imports: [LockModule.forRoot()], controllers: [Slow] });
    const joined: string[] = [];
    send.app.get(LockService).subscribe(({ type }) => joined.push(type));
    const client = new AbortController();
    const visits = room.entryCount;
    const gone = captureError(send('/', { signal: client.signal }));
    await until(() => SlowGuard.entered);
    client.abort();
    await gone;
    await until(() => SlowGuard.passed);
    await flushEventLoop();
    expect([joined, room.entryCount]).toEqual([[], visits]);
  });

  it('does not release the lock while the handler runs', async () => {
    const { send, locks } = await open();
    const client = new AbortController();
    const gone = captureError(send('/cart', post('ann', client.signal)));
    await until(() => room.activeCount === 1);
    client.abort();
    await gone;
    const next = send('/cart', post('ann'));
    await until(async () => (await getQueueCounts(locks, 'cart:ann')).waiters === 1);
    expect(await getQueueCounts(locks, 'cart:ann')).toEqual({ holders: 1, waiters: 1 });
    expect(room.activeCount).toBe(1);
    room.open();
    expect(await (await next).text()).toBe('cart:ann');
    expect([room.maxConcurrent, room.entryCount]).toEqual([1, 2]);
  });
});

describe.each(['impatient', 'hasty'])('a handler that another interceptor times out (%s)', (path) => {
  const impatient = { imports: [LockModule.forRoot()], controllers: [ImpatientController, HastyController] };

  it('holds the lock until it has ended', async () => {
    room = new CriticalSection();
    const get = await startHttpApp(impatient);
    const locks = get.app.get(LockService);
    expect((await get(`/${path}/promise`)).status).toBe(500);
    expect(await getQueueCounts(locks, 'impatient')).toEqual({ holders: 1, waiters: 0 });
    const second = get(`/impatient/promise`);
    expect((await second).status).toBe(500);
    expect(room.entryCount).toBe(1);
    room.open();
    await until(async () => (await getQueueCounts(locks, 'impatient')).holders === 0);
  });

  it('is unsubscribed and releases the lock at once if it returns an Observable', async () => {
    events = new Subject();
    const get = await startHttpApp(impatient);
    expect((await get(`/${path}/observable`)).status).toBe(500);
    expect(events.observed).toBe(false);
    await until(async () => (await getQueueCounts(get.app.get(LockService), 'impatient')).holders === 0);
  });
});

it('a handler does not begin after its interceptor has given it up', async () => {
  let calls = 0;
  let piped = (): void => undefined;
  const slowly: PipeTransform = { transform: () => new Promise<void>((resolve) => (piped = resolve)) };

  @Controller()
  class Slow {
    @Get()
    @UseInterceptors(LockInterceptor('slow'), GiveUp)
    async get(@Query('id', slowly) _id: string): Promise<void> {
      calls += 1;
    }
  }
  const get = await startHttpApp({ imports: [LockModule.forRoot()], controllers: [Slow] });
  expect((await get('/')).status).toBe(500);
  await until(async () => (await getQueueCounts(get.app.get(LockService), 'slow')).holders === 0);
  piped();
  await flushEventLoop();
  expect(calls).toBe(0);
});

describe.each<[string, (context: ExecutionContext, next: CallHandler) => [ExecutionContext, CallHandler]]>([
  ['a context of GraphQL', (context, next) => [GqlExecutionContext.create(context), next]],
  ['a context with only the request', (context, next) => [new ExecutionContextHost([context.getArgByIndex(0)]), next]],
  ['a new context and a new handler', (context, next) => [Object.create(context), { handle: () => next.handle() }]],
])('a subclass that passes on %s', (_what, convert) => {
  it('computes the key from it, and holds the lock for an abandoned handler', async () => {
    const work = new CriticalSection();
    const timeouts = new Subject<void>();
    const inner: NestInterceptor = { intercept: (_context, next) => next.handle().pipe(takeUntil(timeouts)) };
    let passed: ExecutionContext | undefined;

    class WalletLock extends LockInterceptor((context) => (context === passed ? 'wallet' : 'wrong')) {
      override async intercept(context: ExecutionContext, next: CallHandler): Promise<Observable<unknown>> {
        const args = await Promise.resolve(convert(context, next));
        [passed] = args;
        return super.intercept(...args);
      }
    }

    @Controller()
    class Wallets {
      @Post()
      @UseInterceptors(LockInterceptor('outer'), WalletLock, inner)
      deposit(): Promise<void> {
        return locks.run('outer', { reentrant: true, waitMs: 0 }, () => work.run());
      }
    }
    const send = await startHttpApp({ imports: [LockModule.forRoot()], controllers: [Wallets] });
    const locks = send.app.get(LockService);
    const response = send('/', { method: 'POST' });
    await Promise.race([response, until(() => work.activeCount === 1)]);
    timeouts.next();
    await response;
    const { holders } = await getQueueCounts(locks, 'wallet');
    work.open();
    expect([work.entryCount, holders]).toEqual([1, 1]);
    await until(async () => (await getQueueCounts(locks, 'wallet')).holders === 0);
  });
});

it('an override of intercept can be called with the incomplete arguments of a unit test', () => {
  class WalletLock extends LockInterceptor('wallet') {
    override intercept(): Observable<never> {
      return EMPTY;
    }
  }
  expect(new WalletLock().intercept()).toBe(EMPTY);
});

describe('the option when', () => {
  const getId = (context: ExecutionContext): unknown => context.switchToHttp().getRequest().params.id;

  async function start(when: (context: ExecutionContext) => boolean, log?: LogCollector): Promise<HttpClient> {
    @Controller()
    @UseInterceptors(LockInterceptor((context) => `invoice:${getId(context)}`, { when }))
    class Invoices {
      @Get(['', ':id'])
      async find(): Promise<string> {
        return LockService.current()?.key ?? 'no lock';
      }
    }
    return startHttpApp({ imports: [LockModule.forRoot()], controllers: [Invoices] }, log);
  }

  it('leaves a request alone, and does not call its key function', async () => {
    const http = await start((context) => getId(context) !== undefined);
    expect([await (await http('/')).text(), await (await http('/7')).text()]).toEqual(['no lock', 'invoice:7']);
  });

  it.each([undefined, 0, Promise.resolve(false)])('does not run the handler if it returns %p', async (result) => {
    const log = new LogCollector();
    const http = await start(() => result as never, log);
    expect((await http('/7')).status).toBe(500);
    expect(String(log.errors)).toContain('LockInterceptor of Invoices.find: when must return true or false');
  });
});

describe('a request that continues in the async context of an earlier one', () => {
  /** Like a connection of a pool, which runs each callback in the context that has opened it. */
  let connection: AsyncResource | undefined;
  const query = (callback: () => void): void => (connection ? connection.runInAsyncScope(callback) : callback());
  const middleware = (_request: unknown, _response: unknown, next: () => void): void => query(next);
  const queryFirst: NestInterceptor = {
    intercept: (_context, next) => new Observable((subscriber) => query(() => next.handle().subscribe(subscriber))),
  };
  let section: CriticalSection;

  async function start(lock: Type<NestInterceptor>, ...inner: NestInterceptor[]): Promise<HttpClient> {
    connection = undefined;
    section = new CriticalSection();

    @Controller()
    class Orders {
      @Get(':id')
      @UseInterceptors(lock, ...inner)
      async ship(): Promise<string> {
        connection ??= new AsyncResource('connection');
        await section.run();
        return LockService.current()?.key ?? 'no lock';
      }
    }

    @Module({ controllers: [Orders] })
    class OrdersModule implements NestModule {
      configure(consumer: MiddlewareConsumer): void {
        if (inner.length === 0) consumer.apply(middleware).forRoutes(Orders);
      }
    }
    return startHttpApp({ imports: [LockModule.forRoot(), OrdersModule] });
  }

  const isLocked = (context: ExecutionContext): boolean => context.switchToHttp().getRequest().params.id !== '3';

  it.each([
    ['a middleware', []],
    ['an inner interceptor', [queryFirst]],
  ])('is served after %s, with a lock or without', async (_name, inner) => {
    const http = await start(LockInterceptor('order', { when: isLocked }), ...inner);
    section.open();
    for (const id of ['1', '2']) expect(await (await http(`/${id}`)).text()).toBe('order');
    expect(await (await http('/3')).text()).toBe('no lock');
  });

  it.each([false, true])('waits for the lock of that request (reentrant: %s)', async (reentrant) => {
    const http = await start(LockInterceptor('order', { reentrant }));
    const first = http('/1');
    await until(() => section.entryCount === 1);
    let hasEnded = false;
    const second = http('/2').finally(() => (hasEnded = true));
    const isWaiting = async () => (await getQueueCounts(http.app.get(LockService), 'order')).waiters === 1;
    await until(async () => hasEnded || section.entryCount === 2 || (await isWaiting()));
    section.open();
    expect([(await first).status, (await second).status, section.maxConcurrent]).toEqual([200, 200, 1]);
  });

  it('can call the handler directly', async () => {
    const http = await start(LockInterceptor('order'));
    section.open();
    await http('/1');
    const [orders] = new DiscoveryService(http.app.get(ModulesContainer)).getControllers();
    expect(await connection?.runInAsyncScope(() => orders?.instance.ship())).toBe('no lock');
  });
});

it.each(['inner', 'outer'])('lets an %s interceptor retry the handler', async (position) => {
  const again: NestInterceptor = { intercept: (_context, next) => next.handle().pipe(retry(1)) };
  const keys: unknown[] = [];

  @Controller()
  class Orders {
    @Get()
    @UseInterceptors(...(position === 'inner' ? [LockInterceptor('order'), again] : [again, LockInterceptor('order')]))
    async ship(): Promise<void> {
      if (keys.push(LockService.current()?.key) === 1) throw new ConflictException();
    }
  }
  const http = await startHttpApp({ imports: [LockModule.forRoot()], controllers: [Orders] });
  expect([(await http('/')).status, keys]).toEqual([200, ['order', 'order']]);
});
