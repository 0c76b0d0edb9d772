// `npm run typecheck` compiles this file, which is never run. An @ts-expect-error without an error is an error.
import { applyDecorators, SetMetadata } from '@nestjs/common';
import { EMPTY, type Observable, of } from 'rxjs';
import { type LockBusyContext, Locked, LockInterceptor, LockModule, LockService } from 'nestjs-locked';

interface Order {
  readonly id: string;
  readonly lines: readonly string[];
}

declare const isBatch: boolean;

const Once = (name: string): MethodDecorator => applyDecorators(Locked(name), SetMetadata('once', name));

/** A decorator of an application that applies `Locked` by hand. */
export const Exclusive: MethodDecorator = (target, name, descriptor) =>
  Locked((id: string) => id)(target, name, descriptor);

const Wrapped = (...args: Parameters<typeof Locked>) => Locked(...args);

export class Orders {
  private readonly shop = 'main-street';
  private readonly closing = new AbortController();

  @Locked('fixed')
  async fixed(): Promise<void> {}

  @Locked(['a', 'b'] as const)
  async several(): Promise<void> {}

  @Locked((order: { readonly id: string }) => [order.id])
  async widerParameter(order: Order): Promise<string> {
    return order.id;
  }

  @Locked((order: Order) => order.id)
  async fewerParameters(order: Order, force: boolean): Promise<boolean> {
    return force && order.id !== '';
  }

  @Locked((order) => `order:${order.id}`)
  async untyped(_order: Order, _force: boolean): Promise<void> {}

  @Locked(({ id }, page) => [`order:${id}`, `page:${page}`], { signal: (_order, _page, signal) => signal })
  async untypedOptional(_order: Order, _page?: number, _signal?: AbortSignal): Promise<void> {}

  @Locked((id, currency = 'EUR') => `wallet:${id}:${currency}`)
  async untypedDefault(_id: number, _currency = 'EUR'): Promise<void> {}

  @Locked(function (id) {
    return `${this.shop}:${id}`;
  })
  async untypedInstance(_id: string): Promise<void> {}

  @Locked((id: number) => `order:${id}`)
  async parameterUnknownToTheCompiler(_id: ReturnType<typeof JSON.parse>): Promise<void> {}

  @Wrapped((id: number) => `order:${id}`)
  async wrapped(_id: number): Promise<void> {}

  // @ts-expect-error: the method lacks a parameter that has a declared type
  @Locked((id: number, other: unknown) => `${id}:${String(other)}`)
  async tooManyUnknownParameters(_id: number): Promise<void> {}

  // @ts-expect-error: a declared type is checked beside a parameter without one
  @Locked((id: number, page) => `${id}:${page}`)
  async partlyTyped(_id: string, _page: number): Promise<void> {}

  // @ts-expect-error: a skipped call returns undefined, also if the key function has no types
  @Locked((id) => `order:${id}`, { onBusy: 'skip' })
  async untypedSkip(id: number): Promise<number> {
    return id;
  }

  @Locked<Orders['inferred']>((order, force) => `${order.id}:${force ? order.lines.length : 0}`)
  async inferred(order: Order, force: boolean): Promise<boolean> {
    return force && order.id !== '';
  }

  @Locked(function (this: Orders, id: string) {
    return `${this.shop}:${id}`;
  })
  async instance(id: string): Promise<string> {
    return id;
  }

  @Locked((id: string) => id)
  protected async hidden(id: string): Promise<string> {
    return id;
  }

  @Locked('observable')
  observable(): Observable<number> {
    return of(1);
  }

  @Locked('generator')
  async *generator(): AsyncGenerator<number> {
    yield 1;
  }

  @Locked('any')
  unknownToTheCompiler(): ReturnType<typeof JSON.parse> {
    return JSON.parse('{}');
  }

  @Locked('skipped', { onBusy: 'skip' })
  async skipped(): Promise<number | undefined> {
    return 1;
  }

  @Locked('skipped', { onBusy: 'skip', minHoldMs: 30_000 })
  async skippedWithoutResult(): Promise<void> {}

  @Locked('skipped', { onBusy: 'skip' })
  async *skippedGenerator(): AsyncGenerator<number> {
    yield 1;
  }

  @Locked('answered', { onBusy: ({ keys, error }) => keys.length + error.ahead })
  async answered(): Promise<number> {
    return 1;
  }

  @Locked('answered', { onBusy: () => EMPTY })
  answeredByObservable(): Observable<number> {
    return of(1);
  }

  @Locked('given up', { waitMs: Infinity, signal: (_id: string, signal: AbortSignal) => signal })
  async givenUpByArgument(_id: string, _signal: AbortSignal): Promise<void> {}

  @Locked('given up', { signal: AbortSignal.timeout(1_000) })
  async givenUpByTime(): Promise<void> {}

  @Locked('given up', {
    signal(this: Orders) {
      return this.closing.signal;
    },
  })
  async givenUpByInstance(): Promise<void> {}

  @Locked<Orders['inferredSignal']>((id) => id, { signal: (_id, signal) => signal })
  async inferredSignal(_id: string, _signal?: AbortSignal): Promise<void> {}

  @Locked('chosen', { onBusy: isBatch ? 'skip' : 'throw' })
  async chosen(): Promise<number | undefined> {
    return 1;
  }

  @Locked('answered', { onBusy: () => 'busy' })
  async answeredByLiteral(): Promise<'done' | 'busy'> {
    return 'done';
  }

  @Locked('answered', { onBusy: () => undefined })
  async answeredByNothing(): Promise<void> {}

  @Locked('answered', { onBusy: async ({ keys }) => (keys.length > 1 ? 'busy' : 'ill') })
  async answeredLaterByLiteral(): Promise<'done' | 'busy' | 'ill'> {
    return 'done';
  }

  overloaded(id: string): Promise<string>;
  overloaded(id: number): Promise<number>;
  @Locked('overloaded')
  async overloaded(id: string | number): Promise<string | number> {
    return id;
  }

  @Once('applied')
  async applied(): Promise<void> {}

  // @ts-expect-error: the key function and the method have different parameter types
  @Locked((order: Order) => order.id)
  async otherParameter(id: string): Promise<string> {
    return id;
  }

  // @ts-expect-error: the key function has more parameters than the method
  @Locked((order: Order, force: boolean) => `${order.id}${force}`)
  async tooManyParameters(order: Order): Promise<string> {
    return order.id;
  }

  // @ts-expect-error: `id` may be undefined, and the key function needs a string
  @Locked((id: string) => id)
  async optional(id?: string): Promise<string | undefined> {
    return id;
  }

  // @ts-expect-error: the key function needs `this` of another class
  @Locked(function (this: Date) {
    return this.toISOString();
  })
  async otherInstance(): Promise<void> {}

  // @ts-expect-error: a method that returns no promise cannot wait for a lock
  @Locked('sync')
  sync(): number {
    return 1;
  }

  // @ts-expect-error: a getter is not a method
  @Locked('getter')
  get getter(): Promise<number> {
    return Promise.resolve(1);
  }

  // @ts-expect-error: a field is not a method
  @Locked('field')
  field = async (): Promise<number> => 1;

  // @ts-expect-error: a skipped call returns undefined, and the method does not
  @Locked('skipped', { onBusy: 'skip' })
  async skippedWithResult(): Promise<number> {
    return 1;
  }

  // @ts-expect-error: a call may be skipped, and the method does not return undefined
  @Locked('chosen', { onBusy: isBatch ? 'skip' : 'throw' })
  async chosenWithResult(): Promise<number> {
    return 1;
  }

  // @ts-expect-error: a skipped call returns undefined, and the method does not
  @Locked<Orders['inferredSkip']>((id) => id, { onBusy: 'skip' })
  async inferredSkip(id: number): Promise<number> {
    return id;
  }

  // @ts-expect-error: the type argument has another result, for which a call could be skipped
  @Locked<(id: number) => Promise<void>>((id) => String(id), { onBusy: 'skip' })
  async staleSkip(id: number): Promise<number> {
    return id;
  }

  // @ts-expect-error: onBusy returns another type than the method
  @Locked('answered', { onBusy: (busy: LockBusyContext) => busy.key })
  async answeredOtherwise(): Promise<number> {
    return 1;
  }

  // @ts-expect-error: a skipped Observable emits undefined
  @Locked('skipped', { onBusy: 'skip' })
  skippedObservable(): Observable<number> {
    return of(1);
  }

  // @ts-expect-error: the type argument has other parameters than the method
  @Locked<Orders['inferred']>((order) => order.id)
  async inferredFromAnother(id: string): Promise<string> {
    return id;
  }

  // @ts-expect-error: a promise does not resolve to the values of an Observable
  @Locked('answered', { onBusy: () => of(1) })
  async promiseAnsweredByObservable(): Promise<number> {
    return 1;
  }

  // @ts-expect-error: an Observable does not emit the items of a generator
  @Locked('answered', {
    async *onBusy() {
      yield 1;
    },
  })
  observableAnsweredByGenerator(): Observable<number> {
    return of(1);
  }

  // @ts-expect-error: onBusy may return undefined, as 'skip' does
  @Locked('answered', { onBusy: ({ keys }) => (keys.length > 1 ? 1 : undefined) })
  async answeredSometimes(): Promise<number> {
    return 1;
  }

  // @ts-expect-error: the signal function and the method have different parameter types
  @Locked('given up', { signal: (signal: AbortSignal) => signal })
  async signalOfAnother(_id: string): Promise<void> {}
}

// @ts-expect-error: a key is a string
Locked((id: number) => id);
// @ts-expect-error: a key cannot be a promise
Locked(async (id: string) => id);
// @ts-expect-error: the signal function does not return an AbortSignal
Locked('given up', { signal: (signal: string) => signal });
// @ts-expect-error: unknown option beside a known one
Locked('typo', { waitMs: 1, minHoldMS: 1 });
// @ts-expect-error: unknown option, with inferred parameters
Locked<Orders['inferred']>((order) => order.id, { ttl: 1 });
// @ts-expect-error: unknown mode
Locked('mode', { mode: 'exclusiv' });
// @ts-expect-error: a limit is a number
Locked('mode', { mode: { limit: '10' } });
// @ts-expect-error: unknown value of onBusy
Locked('policy', { onBusy: 'ignore' });
// @ts-expect-error: a duration is a number
Locked('duration', { waitMs: '5s' });

LockInterceptor((context) => context.switchToHttp().getRequest<{ readonly id: string }>().id, { onBusy: 'skip' });
LockInterceptor('cart', { signal: (context) => context.switchToRpc().getContext<{ signal?: AbortSignal }>().signal });
// @ts-expect-error: a key is a string
LockInterceptor(() => 1);
// @ts-expect-error: unknown option
LockInterceptor('cart', { waitms: 1 });
// @ts-expect-error: unknown mode
LockInterceptor('cart', { mode: 'read' });
// @ts-expect-error: the signal function gets the context
LockInterceptor('cart', { signal: (id: string) => new Map<string, AbortSignal>().get(id) });

export async function service(locks: LockService, signal: AbortSignal): Promise<number> {
  const inside: number = await locks.run('a', { mode: 'shared', signal }, () => 1);
  const token: bigint | undefined = LockService.current()?.fencingToken;
  const loss: AbortSignal | undefined = LockService.current()?.signal;
  // @ts-expect-error: unknown mode
  await locks.acquire('a', { mode: 'write' });
  // @ts-expect-error: unknown option
  await locks.acquire('a', { wait: 1 });
  // @ts-expect-error: no lock may be held
  LockService.current().assertHeld();
  // @ts-expect-error: only `run` has the option `onLost`
  await locks.acquire('a', { onLost: 'ignore' });
  return token === undefined || loss === undefined ? inside : 0;
}

LockModule.forRoot();
LockModule.forRoot({ name: 'reports', isGlobal: false, waitMs: 1_000 });
LockModule.forRootAsync({ name: 'reports', useFactory: async () => ({ leaseMs: 1_000 }) });
// @ts-expect-error: the name must be known before the factory runs
LockModule.forRootAsync({ useFactory: () => ({ name: 'reports' }) });
