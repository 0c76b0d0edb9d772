import { describe, expect, it } from '@jest/globals';
import {
  applyDecorators,
  Body,
  Controller,
  Inject,
  Injectable,
  type INestApplication,
  Module,
  Param,
  ParseIntPipe,
  Post,
  Scope,
  SetMetadata,
} from '@nestjs/common';
import { ApiOperation, ApiProperty, DocumentBuilder, SwaggerModule } from '@nestjs/swagger';
import { LockConfigError, Locked, LockModule, LockReentrancyError, LockService } from 'nestjs-locked';
import {
  flushEventLoop,
  emptyQueue,
  captureError,
  getQueueCounts,
  CriticalSection,
  startApp,
  startAppWith,
} from '../support/applications/apps.js';

class Dto {}

/** Applies `@Locked` as the compiler does, with the return type as metadata. Returns the thrown error, if any. */
function decorate(descriptor: PropertyDescriptor | undefined, returnType?: unknown, target: object = {}): unknown {
  class Orders {}
  const prototype = typeof target === 'function' ? Orders : Orders.prototype;
  if (returnType !== undefined) Reflect.defineMetadata('design:returntype', returnType, prototype, 'ship');
  try {
    (Locked('key') as MethodDecorator)(prototype, 'ship', descriptor!);
  } catch (error) {
    return error;
  }
  return undefined;
}

const method = { value: () => undefined, writable: true, configurable: true, enumerable: false };

describe('@Locked', () => {
  it.each<[string, PropertyDescriptor | undefined, unknown, object]>([
    ['a getter', { get: () => undefined, configurable: true }, Promise, {}],
    ['a setter', { set: () => undefined, configurable: true }, undefined, {}],
    ['a field compiled by tsc', undefined, undefined, {}],
    ['a field compiled by swc', { configurable: true, writable: true, value: undefined }, undefined, {}],
    ['a value that is not a function', { ...method, value: 1 }, undefined, {}],
    ['a static method', method, Promise, () => undefined],
    ['a generator', { ...method, value: function* () {} }, undefined, {}],
    ...[String, Array, Function, Dto].map((type): [string, PropertyDescriptor, unknown, object] => [
      `a method that returns ${type.name}`,
      method,
      type,
      {},
    ]),
  ])('throws LockConfigError with the name of the member for %s', (_member, descriptor, returnType, target) => {
    const error = decorate(descriptor, returnType, target);
    expect(error).toBeInstanceOf(LockConfigError);
    expect((error as Error).message).toContain('Orders.ship');
  });

  it.each([undefined, Object, Promise])('accepts a method with the declared return type %p', (returnType) => {
    expect(decorate({ ...method }, returnType)).toBeUndefined();
  });

  it('names the import if the return type is missing at run time', () => {
    expect(decorate({ ...method }, Function)).toMatchObject({
      message: expect.stringContaining('import { Observable }'),
    });
  });

  it('throws LockConfigError if it is applied as a standard decorator', () => {
    const decorator = Locked('key') as unknown as (value: unknown, context: unknown) => void;
    const apply = (): void => decorator(() => undefined, { kind: 'method', name: 'ship' });
    expect(apply).toThrow(LockConfigError);
    expect(apply).toThrow(/ship.*experimentalDecorators/);
  });
});

describe('a key function', () => {
  const seen: unknown[] = [];
  let ran = 0;

  @Injectable()
  class Orders {
    readonly shop = 'main-street';

    @Locked(function (this: Orders, ...args: unknown[]) {
      seen.push([this.shop, ...args]);
      return args[0] as string;
    })
    async ship(key: unknown, _more?: unknown): Promise<unknown> {
      ran += 1;
      return key;
    }

    @Locked((from: string, to: string) => [to, from, to])
    async move(_from: string, _to: string): Promise<readonly string[] | undefined> {
      return LockService.current()?.keys;
    }

    @Locked((from: string, order: { id?: string }, separator: string) => `${from}${separator}${order.id}`)
    async refund(_from: string, _order: { id?: string }, _separator: string): Promise<readonly string[] | undefined> {
      return LockService.current()?.keys;
    }

    @Locked((title: string) => `clean_undefined_titles:${title.toLowerCase()}`)
    async clean(_title: string): Promise<readonly string[] | undefined> {
      return LockService.current()?.keys;
    }

    @Locked((order: { id: string }) => order.id)
    async missing(_order: { id: string }): Promise<void> {
      ran += 1;
    }
  }

  async function orders(): Promise<Orders> {
    seen.length = 0;
    ran = 0;
    return (await startApp({ imports: [LockModule.forRoot()], providers: [Orders] })).get(Orders);
  }

  it('is called once for each call, with the instance and the arguments', async () => {
    const service = await orders();
    await Promise.all([service.ship('k', 1), service.ship('k', 2)]);
    expect(seen).toEqual([
      ['main-street', 'k', 1],
      ['main-street', 'k', 2],
    ]);
    expect(ran).toBe(2);
  });

  it('rejects a call whose key is a name and the text of an undefined value', async () => {
    const service = await orders();
    for (const separator of [':', '_', '-', '/']) {
      const rejected = service.refund('order', {}, separator);
      await expect(rejected).rejects.toThrow(`key "order${separator}undefined" was made of a value that is undefined`);
    }
    expect(await service.refund('order', { id: 'undefined' }, ':')).toEqual(['order:undefined']);
  });

  it('rejects a call whose key contains an object or a promise, unless the caller has sent that text', async () => {
    const service = await orders();
    for (const id of [{}, Promise.resolve('7'), [{}]]) {
      const rejected = service.refund('shop:7:order', { id: id as never }, ':');
      await expect(rejected).rejects.toThrow(/key "shop:7:order:\[object (Object|Promise)\]" was made of an object/);
    }
    expect(await service.refund('order', { id: '[object Object]' }, ':')).toEqual(['order:[object Object]']);
  });

  it('may make a key with a placeholder, wherever the caller has sent it', async () => {
    class Stock {
      @Locked((order: { items: { sku: string }[] }) => order.items.map(({ sku }) => `stock:${sku}`))
      async take(_order: { items: { sku: string }[] }): Promise<void> {}
    }
    const stock = (await startApp({ imports: [LockModule.forRoot()], providers: [Stock] })).get(Stock);
    await expect(stock.take({ items: [{ sku: '${name}' }] })).resolves.toBeUndefined();
  });

  it('may make keys that contain the text, if they have another value', async () => {
    const service = await orders();
    expect(await service.refund('list:7', {}, ':')).toEqual(['list:7:undefined']);
    expect(await service.refund(undefined as never, { id: '1' }, '_')).toEqual(['undefined_1']);
    for (const title of ['lamp', 'Undefined Behaviour']) {
      expect(await service.clean(title)).toEqual([`clean_undefined_titles:${title.toLowerCase()}`]);
    }
  });

  it('may return several keys, which are sorted and deduplicated', async () => {
    expect(await (await orders()).move('b', 'a')).toEqual(['a', 'b']);
  });

  it.each([[undefined], [''], [['a', null]], [Promise.resolve('a')]])(
    'rejects the call with the name of the method, and does not run it, if it returns %p',
    async (key) => {
      const error = await captureError((await orders()).ship(key));
      expect(error).toBeInstanceOf(LockConfigError);
      expect((error as Error).message).toContain('Orders.ship');
      expect(ran).toBe(0);
    },
  );

  it('rejects the call with its own error, and does not run the method, if it throws', async () => {
    expect(await captureError((await orders()).missing(undefined as never))).toBeInstanceOf(TypeError);
    expect(ran).toBe(0);
  });
});

describe('a locked method', () => {
  it('keeps its name, length and metadata', () => {
    const key = (a: string): string => a;
    class Orders {
      @SetMetadata('above', 1)
      @Locked(key, { waitMs: 5 })
      @Locked('inner', { service: 'other' })
      @SetMetadata('below', 2)
      async ship(a: string, _b: number): Promise<string> {
        return a;
      }
    }
    const { ship } = Orders.prototype;
    expect([ship.name, ship.length]).toEqual(['ship', 2]);
    expect([Reflect.getMetadata('above', ship), Reflect.getMetadata('below', ship)]).toEqual([1, 2]);
    expect(Object.getOwnPropertyDescriptor(Orders.prototype, 'ship')?.enumerable).toBe(false);
  });

  const symbol = Symbol('ship');
  const thrown = new Error('mine');
  @Injectable()
  class Orders {
    @Locked('key')
    async [symbol](): Promise<string | undefined> {
      return LockService.current()?.key;
    }

    @Locked('key')
    fail(): Promise<void> {
      throw thrown;
    }
  }

  it('may have a symbol as its name', async () => {
    const [orders] = await startAppWith(Orders);
    expect(await orders[symbol]()).toBe('key');
  });

  it('rejects with an error that it throws synchronously, and releases the lock', async () => {
    const [orders, locks] = await startAppWith(Orders);
    expect(await captureError(orders.fail())).toBe(thrown);
    expect(await getQueueCounts(locks, 'key')).toEqual(emptyQueue);
  });
});

const ROOM = 'ROOM';

abstract class Visitor {
  @Inject(ROOM) protected readonly room!: CriticalSection;

  @Locked('room')
  async visit(): Promise<string | undefined> {
    await this.room.run();
    return LockService.current()?.key;
  }
}

@Injectable()
class Overriding extends Visitor {
  @Locked('outer')
  override async visit(): Promise<string | undefined> {
    return super.visit();
  }
}

@Injectable()
class OverridingWithItsKey extends Visitor {
  @Locked('room')
  override async visit(): Promise<string | undefined> {
    return super.visit();
  }
}

@Injectable()
class OverridingUndecorated extends Visitor {
  override async visit(): Promise<string | undefined> {
    return super.visit();
  }
}

@Injectable()
class WithOwnProperty extends Visitor {
  @Inject(ROOM) readonly other!: CriticalSection;

  @Locked((id: string) => `other:${id}`)
  async visitOther(_id: string): Promise<string | undefined> {
    await this.other.run();
    return LockService.current()?.key;
  }
}

const providers = [Overriding, OverridingWithItsKey, OverridingUndecorated, WithOwnProperty];

function appWith(room: CriticalSection): Promise<INestApplication> {
  return startApp({ imports: [LockModule.forRoot()], providers: [...providers, { provide: ROOM, useValue: room }] });
}

describe('@Locked in a class hierarchy', () => {
  it('locks an inherited method and a method of the class itself', async () => {
    const room = new CriticalSection();
    const app = await appWith(room);
    const visitor = app.get(WithOwnProperty);
    const others = [visitor.visitOther('a'), visitor.visitOther('b')];
    await flushEventLoop();
    expect(room.activeCount).toBe(2);
    room.open();
    expect(await Promise.all([visitor.visit(), ...others])).toEqual(['room', 'other:a', 'other:b']);
  });

  it('acquires both locks if an override calls super, or only that of super without @Locked', async () => {
    const room = new CriticalSection();
    const app = await appWith(room);
    const [overriding, undecorated] = [app.get(Overriding), app.get(OverridingUndecorated)];
    const visiting = [overriding.visit(), overriding.visit(), undecorated.visit()];
    await flushEventLoop();
    expect(await getQueueCounts(app.get(LockService), 'outer')).toEqual({ holders: 1, waiters: 1 });
    expect(await getQueueCounts(app.get(LockService), 'room')).toEqual({ holders: 1, waiters: 1 });
    room.open();
    expect(await Promise.all(visiting)).toEqual(['room', 'room', 'room']);
    expect(room.maxConcurrent).toBe(1);
  });

  it('rejects an override that calls super with the same key, because it would wait for itself', async () => {
    const app = await appWith(new CriticalSection());
    expect(await captureError(app.get(OverridingWithItsKey).visit())).toBeInstanceOf(LockReentrancyError);
  });

  it('acquires two locks of one method from top to bottom', async () => {
    const seen: string[] = [];
    @Injectable()
    class Twice {
      constructor(@Inject(LockService) private readonly locks: LockService) {}

      @Locked(() => (seen.push('upper'), 'upper'), { mode: 'shared' })
      @Locked(() => (seen.push('lower'), 'lower'))
      async both(): Promise<number[]> {
        const reports = [await this.locks.inspect('upper'), await this.locks.inspect('lower')];
        return reports.map(({ holders }) => holders.length);
      }
    }
    const app = await startApp({ imports: [LockModule.forRoot()], providers: [Twice] });
    expect(await app.get(Twice).both()).toEqual([1, 1]);
    expect(seen).toEqual(['upper', 'lower']);
  });
});

describe('two applications in one process', () => {
  it('have separate locks, and one still works when the other one has closed', async () => {
    const room = new CriticalSection();
    const [one, other] = [await appWith(room), await appWith(room)];
    const visiting = [one.get(WithOwnProperty).visit(), other.get(WithOwnProperty).visit()];
    await flushEventLoop();
    expect(room.activeCount).toBe(2);
    expect(await getQueueCounts(one.get(LockService), 'room')).toEqual({ holders: 1, waiters: 0 });
    expect(await getQueueCounts(other.get(LockService), 'room')).toEqual({ holders: 1, waiters: 0 });
    room.open();
    await Promise.all(visiting);
    await one.close();
    expect(await other.get(WithOwnProperty).visit()).toBe('room');
  });
});

describe('a call without a lock service', () => {
  let ran = 0;
  let keysMade = 0;

  @Injectable()
  class Orders {
    @Locked((id: string) => {
      keysMade += 1;
      return id;
    })
    async ship(id: string): Promise<string> {
      ran += 1;
      return id;
    }
  }

  @Module({ providers: [Orders], exports: [Orders] })
  class OrdersModule {}

  const withLocks = [LockModule.forRoot(), OrdersModule];
  const late = { provide: Orders, useFactory: () => new Orders(), scope: Scope.REQUEST };

  it.each<[how: string, find: () => Promise<Orders>]>([
    ['the instance was created by new', async () => new Orders()],
    [
      'the instance comes from a request-scoped useFactory, which the start cannot check',
      async () => (await startApp({ imports: [LockModule.forRoot()], providers: [late] })).resolve(Orders),
    ],
    ['the application has no LockModule', async () => (await startApp({ imports: [OrdersModule] })).get(Orders)],
    [
      'the method is called without its instance',
      () => startApp({ imports: withLocks }).then(() => ({ ship: Orders.prototype.ship }) as Orders),
    ],
  ])('rejects if %s', async (_how, find) => {
    const error = await captureError((await find()).ship('1'));
    expect(error).toBeInstanceOf(LockConfigError);
    const { message } = error as Error;
    for (const part of ['Orders.ship', 'LockModule.forRoot()', 'useFactory', 'new']) expect(message).toContain(part);
    expect(message.split(' ').length).toBeLessThanOrEqual(50);
    // Neither the method nor its key function runs.
    expect([keysMade, ran]).toEqual([0, 0]);
  });
});

describe('the other decorators of a locked method', () => {
  it('keep their effect if applyDecorators combines them with @Locked', async () => {
    const LockedReport = (): MethodDecorator => applyDecorators(SetMetadata('role', 'admin'), Locked('report'));
    @Injectable()
    class Reports {
      @LockedReport()
      async write(): Promise<string | undefined> {
        return LockService.current()?.key;
      }
    }
    const app = await startApp({ imports: [LockModule.forRoot()], providers: [Reports] });
    expect(await app.get(Reports).write()).toBe('report');
    expect(Reflect.getMetadata('role', Reports.prototype.write)).toBe('admin');
  });

  it('appear in the Swagger document', async () => {
    class Item {
      @ApiProperty()
      name!: string;
    }
    @Controller('orders')
    class OrdersController {
      @Locked((id: number, item: Item) => `${id}:${item.name}`)
      @Post(':id')
      @ApiOperation({ summary: 'Below' })
      async write(@Param('id', ParseIntPipe) _id: number, @Body() item: Item): Promise<Item> {
        return item;
      }
    }
    const app = await startApp({ imports: [LockModule.forRoot()], controllers: [OrdersController] });
    const document = SwaggerModule.createDocument(app, new DocumentBuilder().build());
    expect(document.paths['/orders/{id}']?.post).toMatchObject({
      operationId: 'OrdersController_write',
      summary: 'Below',
      parameters: [{ name: 'id', in: 'path', required: true, schema: { type: 'number' } }],
      requestBody: { content: { 'application/json': { schema: { $ref: '#/components/schemas/Item' } } } },
    });
  });
});
