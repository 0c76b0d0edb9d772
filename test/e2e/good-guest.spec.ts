import { once } from 'node:events';
import { ApolloDriver, type ApolloDriverConfig } from '@nestjs/apollo';
import { afterEach, beforeEach, describe, expect, it } from '@jest/globals';
import {
  type CallHandler,
  Controller,
  type ExecutionContext,
  Get,
  type INestApplication,
  Inject,
  type ModuleMetadata,
  type NestInterceptor,
  Param,
  type Provider,
  Scope,
  SetMetadata,
  type Type,
  UseInterceptors,
} from '@nestjs/common';
import { APP_INTERCEPTOR, ModuleRef, REQUEST } from '@nestjs/core';
import { CqrsModule, EventBus, EventsHandler } from '@nestjs/cqrs';
import { GraphQLModule, Query, Resolver } from '@nestjs/graphql';
import { EventPattern, MessagePattern } from '@nestjs/microservices';
import { WsAdapter } from '@nestjs/platform-ws';
import { SubscribeMessage, WebSocketGateway } from '@nestjs/websockets';
import { defaultIfEmpty, type Observable, Subject, takeUntil } from 'rxjs';
import { WebSocket } from 'ws';
import { Locked, LockInterceptor, LockModule, LockService } from 'nestjs-locked';
import {
  closeApp,
  createApp,
  CriticalSection,
  flushEventLoop,
  getQueueCounts,
  held,
  LogCollector,
  startApp,
  until,
} from '../support/applications/apps.js';

const apps: INestApplication[] = [];
afterEach(async () => void (await Promise.all(apps.splice(0).map(closeApp))));

/** Starts an application that serves HTTP and WebSockets. */
async function listen(metadata: ModuleMetadata, log = new LogCollector()): Promise<INestApplication> {
  const app = await createApp(metadata, log);
  apps.push(app);
  app.useWebSocketAdapter(new WsAdapter(app));
  await app.listen(0, '127.0.0.1');
  return app;
}

async function get(app: INestApplication, path: string): Promise<string> {
  return (await fetch(`${await app.getUrl()}${path}`)).text();
}

async function sendMessage(app: INestApplication, event: string): Promise<string> {
  const client = new WebSocket((await app.getUrl()).replace('http', 'ws'));
  await once(client, 'open');
  client.send(JSON.stringify({ event }));
  const [response] = await once(client, 'message');
  client.close();
  return String(response);
}

async function sendQuery(app: INestApplication, query: string): Promise<string> {
  const init = { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify({ query }) };
  return (await fetch(`${await app.getUrl()}/graphql`, init)).text();
}

describe('code that uses no lock', () => {
  const calledHandlers: unknown[] = [];
  const recordHandler: NestInterceptor = {
    intercept: (context, next) => (calledHandlers.push(context.getHandler()), next.handle()),
  };

  class Pinged {}

  @EventsHandler(Pinged)
  class PingedHandler {
    count = 0;

    handle(): void {
      this.count += 1;
    }
  }

  abstract class Resource {
    @Get(':id')
    find(@Param('id') id: string): string {
      return `id ${id}`;
    }
  }

  @Controller('users')
  @UseInterceptors(recordHandler)
  class Users extends Resource {
    @Get('me')
    me(): string {
      return 'me';
    }
  }

  @Controller({ path: 'scoped', scope: Scope.REQUEST })
  @UseInterceptors(recordHandler)
  class Scoped extends Resource {}

  @WebSocketGateway()
  @UseInterceptors(recordHandler)
  class Chat {
    handleConnection(): void {}

    @SubscribeMessage('ping')
    ping(): string {
      return 'pong';
    }
  }

  /** It shares a base class with the controllers that use no lock. */
  @Controller('orders')
  class Orders extends Resource {
    @Get('open')
    open(): string {
      return 'open';
    }

    @Get('by/:name')
    @UseInterceptors(LockInterceptor('orders'))
    findByName(): string {
      return 'found';
    }
  }

  const classes = [Resource, Users, Scoped, Chat, PingedHandler, EventBus];
  const describePrototypes = () => classes.map(({ prototype }) => Object.getOwnPropertyDescriptors(prototype));
  const originalPrototypes = describePrototypes();

  /** Starts the application, and returns what its code and its clients can observe. */
  async function observe({ imports = [], controllers = [] }: ModuleMetadata, types: readonly Type[]) {
    const app = await listen({
      imports: [CqrsModule.forRoot(), ...imports],
      controllers: [Users, Scoped, ...controllers],
      providers: [Chat, PingedHandler],
    });
    const responses = [];
    for (const path of ['/users/me', '/users/7', '/scoped/7', '/missing']) responses.push(await get(app, path));
    responses.push(await sendMessage(app, 'ping'));
    app.get(EventBus).publish(new Pinged());
    const instances = types.map((type) => ({
      keys: Reflect.ownKeys(app.get(type)),
      hasOriginalPrototype: Object.getPrototypeOf(app.get(type)) === type.prototype,
    }));
    const eventCount = app.get(PingedHandler).count;
    return { responses, instances, eventCount, handlers: calledHandlers.splice(0), prototypes: describePrototypes() };
  }

  it('has the same prototypes, instances, handlers and responses with and without LockModule', async () => {
    const types = [Users, Chat, PingedHandler, EventBus];
    const without = await observe({}, types);
    expect(without).toMatchObject({ eventCount: 1, handlers: { length: 4 }, prototypes: originalPrototypes });
    expect(await observe({ imports: [LockModule.forRoot()] }, types)).toEqual(without);
  });

  it('keeps its prototypes, handlers and responses if another handler has a LockInterceptor', async () => {
    const types = [Users, Chat, PingedHandler, EventBus];
    const without = await observe({}, types);
    const observed = await observe({ imports: [LockModule.forRoot()], controllers: [Orders] }, types);
    expect(observed).toEqual({ ...without, prototypes: originalPrototypes });
    expect(Object.getOwnPropertyNames(apps.at(-1)?.get(Orders))).toEqual(['findByName']);
  });

  it('keeps the order of its routes beside a locked route', async () => {
    @Controller()
    class Accounts {
      @Get('me')
      me(): string {
        return 'me';
      }

      @Get(':id')
      @UseInterceptors(LockInterceptor('accounts'))
      find(): string {
        return 'other';
      }
    }
    const app = await listen({ imports: [LockModule.forRoot()], controllers: [Accounts] });
    expect([await get(app, '/me'), await get(app, '/7')]).toEqual(['me', 'other']);
  });

  it('keeps its base class if a request-scoped subclass has a LockInterceptor', async () => {
    @Controller({ path: 'carts', scope: Scope.REQUEST })
    @UseInterceptors(LockInterceptor('carts'))
    class Carts extends Resource {}
    const types = [Users];
    const without = await observe({}, types);
    const observed = await observe({ imports: [LockModule.forRoot()], controllers: [Carts] }, types);
    expect(observed).toEqual({ ...without, prototypes: originalPrototypes });
  });

  it('keeps the order of the routes that request-scoped classes inherit', async () => {
    abstract class Base {
      @Get('first')
      @UseInterceptors(LockInterceptor('first'))
      first(): string {
        return 'first';
      }

      @Get('second')
      second(): string {
        return 'second';
      }

      @Get(':id')
      @UseInterceptors(LockInterceptor('other'))
      other(): string {
        return 'other';
      }
    }
    @Controller({ path: 'covered', scope: Scope.REQUEST })
    @UseInterceptors(LockInterceptor('covered'))
    class Covered extends Base {}
    @Controller({ path: 'plain', scope: Scope.REQUEST })
    class Plain extends Base {}
    const log = new LogCollector();
    const app = await listen({ imports: [LockModule.forRoot()], controllers: [Covered, Plain] }, log);
    for (const prefix of ['covered', 'plain'])
      for (const name of ['first', 'second', 'other']) expect(await get(app, `/${prefix}/${name}`)).toBe(name);
    expect(log.warnings).toEqual([]);
  });
});

describe('a handler that an inner interceptor abandons', () => {
  const abandon = new Subject<void>();
  let section = new CriticalSection();
  beforeEach(() => void (section = new CriticalSection()));

  class Abandon implements NestInterceptor {
    intercept(_context: ExecutionContext, next: CallHandler): Observable<unknown> {
      return next.handle().pipe(takeUntil(abandon), defaultIfEmpty('abandoned'));
    }
  }

  const work = (): Promise<string> => section.run().then(() => 'finished');

  interface Entry {
    readonly metadata: ModuleMetadata;
    readonly send: (app: INestApplication) => Promise<string>;
  }

  /** Each function declares a new class, because the wrapper of a request-scoped class stays on its prototype. */
  const entries: Record<string, (interceptors: Type[], dependency: Type) => Entry> = {
    controller(interceptors, dependency) {
      @Controller()
      class Routes {
        constructor(@Inject(dependency) readonly injected: unknown) {}

        @Get()
        @UseInterceptors(...interceptors)
        work(): Promise<string> {
          return work();
        }
      }
      return { metadata: { controllers: [Routes] }, send: (app) => get(app, '/') };
    },
    gateway(interceptors, dependency) {
      @WebSocketGateway()
      class Messages {
        constructor(@Inject(dependency) readonly injected: unknown) {}

        @SubscribeMessage('work')
        @UseInterceptors(...interceptors)
        work(): Promise<string> {
          return work();
        }
      }
      return { metadata: { providers: [Messages] }, send: (app) => sendMessage(app, 'work') };
    },
    resolver(interceptors, dependency) {
      @Resolver()
      class Queries {
        constructor(@Inject(dependency) readonly injected: unknown) {}

        @Query('work')
        @UseInterceptors(...interceptors)
        work(): Promise<string> {
          return work();
        }
      }
      const typeDefs = 'type Query { work: String }';
      const imports = [GraphQLModule.forRoot<ApolloDriverConfig>({ driver: ApolloDriver, typeDefs })];
      return { metadata: { imports, providers: [Queries] }, send: (app) => sendQuery(app, '{ work }') };
    },
  };

  class Singleton {}

  class PerRequest {
    constructor(@Inject(REQUEST) readonly request: unknown) {}
  }

  async function expectLockToBeHeld({ metadata, send }: Entry, providers: Provider[]): Promise<void> {
    const log = new LogCollector();
    const app = await listen(
      {
        ...metadata,
        imports: [LockModule.forRoot(), ...(metadata.imports ?? [])],
        providers: [...providers, ...(metadata.providers ?? [])],
      },
      log,
    );
    const locks = app.get(LockService);
    const response = send(app);
    await until(() => section.activeCount === 1);
    abandon.next();
    await flushEventLoop();
    const counts = await getQueueCounts(locks, 'work');
    section.open();
    expect([counts, log.warnings]).toEqual([held, []]);
    expect(await response).toContain('abandoned');
    await until(async () => (await getQueueCounts(locks, 'work')).holders === 0);
  }

  describe.each(Object.entries(entries))('in a %s', (_name, createEntry) => {
    it.each([Singleton, PerRequest])('holds the lock of its own interceptor, with the dependency %p', (dependency) =>
      expectLockToBeHeld(createEntry([LockInterceptor('work'), Abandon], dependency), [dependency]),
    );
  });

  it.each(['its class', 'the application'])('holds the lock of %s if its constructor has bound it', (owner) => {
    const isGlobal = owner === 'the application';
    const interceptors = [LockInterceptor('work'), Abandon];

    @Controller()
    @UseInterceptors(...(isGlobal ? [] : interceptors))
    class Routes {
      constructor() {
        this.work = this.work.bind(this);
      }

      @Get()
      work(): Promise<string> {
        return work();
      }
    }
    const providers = isGlobal ? interceptors.map((useClass) => ({ provide: APP_INTERCEPTOR, useClass })) : [];
    return expectLockToBeHeld({ metadata: { controllers: [Routes] }, send: (app) => get(app, '/') }, providers);
  });

  it.each([
    ['controller', Scope.DEFAULT],
    ['controller', Scope.REQUEST],
    ['resolver', Scope.DEFAULT],
  ])('holds the lock of a global interceptor in a %s (scope %i)', (name, scope) =>
    expectLockToBeHeld(entries[name]!([Abandon], Singleton), [
      Singleton,
      { provide: APP_INTERCEPTOR, useClass: LockInterceptor('work'), scope },
    ]),
  );
});

describe('a controller with locked message handlers', () => {
  @Controller()
  class Hybrid {
    @Get('me')
    me(): string {
      return 'me';
    }

    @Get(':id')
    @MessagePattern('find')
    @UseInterceptors(LockInterceptor('work'))
    find(): string {
      return 'other';
    }

    @MessagePattern('message')
    @UseInterceptors(LockInterceptor('work'))
    message(): void {}

    @EventPattern('event')
    @UseInterceptors(LockInterceptor('work'))
    event(_data: unknown): void {}
  }

  it('has their wrappers on its prototype, where early Nest 10 reads them, and keeps its route order', async () => {
    const app = await listen({ imports: [LockModule.forRoot()], controllers: [Hybrid] });
    const controller = app.get(Hybrid);
    const prototype = Object.getPrototypeOf(controller) as Hybrid;
    for (const name of ['message', 'event'] as const) {
      expect(prototype[name]).toBe(controller[name]);
      expect(prototype[name]).not.toBe(Hybrid.prototype[name]);
    }
    expect([await get(app, '/me'), await get(app, '/7')]).toEqual(['me', 'other']);
  });
});

describe('the EventBus', () => {
  class Paid {}

  @EventsHandler(Paid)
  class PaidHandler {
    readonly lockKeys: unknown[] = [];

    handle(): void {
      this.lockKeys.push(LockService.current()?.key);
    }
  }

  it('runs handlers outside the lock of the publishing code, and the publisher inside of it', async () => {
    const app = await startApp({ imports: [CqrsModule.forRoot(), LockModule.forRoot()], providers: [PaidHandler] });
    const bus = app.get(EventBus);
    const publisherKeys: unknown[] = [];
    const { publisher } = bus;
    bus.publisher = {
      publish(event) {
        publisherKeys.push(LockService.current()?.key);
        publisher.publish(event);
      },
    };
    await app.get(LockService).run('order', () => {
      bus.publish(new Paid());
      bus.publishAll([new Paid()]);
    });
    expect(publisherKeys).toEqual(['order', 'order']);
    expect(app.get(PaidHandler).lockKeys).toStrictEqual([undefined, undefined]);
  });
});

describe('a private name that another package no longer has', () => {
  class BusWithoutSubject {
    registerSagas(): void {}
  }

  @SetMetadata('websockets:gateway_options', {})
  class GatewayWithOtherKey {
    @Locked('rooms')
    async handleConnection(): Promise<void> {}
  }

  it.each([
    ['@nestjs/cqrs has no "EventBus.subject$"', BusWithoutSubject],
    ['@nestjs/websockets has no "websockets:is_gateway"', GatewayWithOtherKey],
  ])('causes one warning: %s', async (text, type) => {
    const log = new LogCollector();
    await startApp({ imports: [LockModule.forRoot()], providers: [type] }, log);
    expect(log.warnings).toEqual([expect.stringContaining(text)]);
  });

  it('causes one warning if LockInterceptor calls a handler that was not found', async () => {
    const interceptor = LockInterceptor('hidden');

    /** It hides the LockInterceptor from the discovery. */
    class Delegate implements NestInterceptor {
      constructor(@Inject('hidden') private readonly inner: NestInterceptor) {}

      intercept(context: ExecutionContext, next: CallHandler) {
        return this.inner.intercept(context, next);
      }
    }

    @Controller()
    class Hidden {
      @Get()
      @UseInterceptors(Delegate)
      find(): string {
        return 'found';
      }
    }
    const log = new LogCollector();
    const hidden = { provide: 'hidden', inject: [ModuleRef], useFactory: (ref: ModuleRef) => ref.create(interceptor) };
    const app = await listen({ imports: [LockModule.forRoot()], controllers: [Hidden], providers: [hidden] }, log);
    expect([await get(app, '/'), await get(app, '/')]).toEqual(['found', 'found']);
    expect(log.warnings).toEqual([expect.stringContaining('Hidden.find: LockModule has not found this handler')]);
  });
});
