import 'reflect-metadata';
import type { ForeignOptions, LockKeys } from '../core/api/lock-options.interface.js';
import { IS_LISTENER } from '../core/api/options.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { isEventListener } from '../interop/event-emitter.adapter.js';
import { isGrpcMethodHandler, isMessageHandler } from '../interop/microservices.adapter.js';
import { isGatewayHandler } from '../interop/websockets.adapter.js';
import { copyMethodMetadata, findMethod, type Method } from '../interop/wrap-method.util.js';
import { ClientConnection } from '../invocation/client-connection.js';
import { injectLockService } from '../invocation/inject-lock-service.util.js';
import { addLockDeclaration, getMethodLocks, type LockDeclaration } from '../invocation/lock-declaration.util.js';
import type { LockBusyContext, LockedOptions, LockSignal, OnBusy } from '../invocation/locked-options.interface.js';
import { type ResolvedLockedOptions, resolveLockedOptions } from '../invocation/resolve-invocation.js';
import { selectResultHandler } from '../invocation/result-handlers.js';
import type {
  AllowedOnBusy,
  AnyLiteral,
  AnyResolver,
  AnySignal,
  InferredOnBusy,
  LockableMethod,
  LockedDecorator,
  LockKeysOrResolver,
  NoFallback,
  ResultValue,
} from './locked.types.js';

/**
 * Runs a method under a lock, so that calls with the same key run one at a time. This applies across all replicas of
 * the application if the `backend` of LockModule is a server that the replicas share.
 *
 * For example, put ``@Locked((id: number) => `order:${id}`)`` above the method `ship(id: number)`. A second call for
 * the same order then waits until the first one has finished. Parse an ID from a client first, for example with
 * `ParseIntPipe`. As strings, `7` and `07` get different locks.
 *
 * Put `@Locked` above `@Transactional()`. Otherwise the lock is released before the commit, and updates are lost.
 *
 * The decorator works in every class that Nest creates: providers, controllers, resolvers, gateways, message handlers
 * and jobs. The method must return a promise, an Observable or an async iterable, because a call may have to wait. The
 * lock is held until the promise settles or the stream ends. If the promise resolves with a stream, the lock is held
 * until that stream ends. Set `maxHoldMs` if the reader of a stream may never finish.
 *
 * If your method returns an Observable, declare that return type, and import `Observable` as a value, not with
 * `import type`. Otherwise the call may return a promise of the Observable. An unsubscription releases the lock at
 * once, even if the work behind the Observable is still running.
 *
 * @param key A string, a list of strings that are locked together, or a function that computes one of these from the
 * method's arguments. In a regular `function`, `this` is the instance. The compiler checks the parameters whose types
 * you declare. To infer the types, name the method: `@Locked<Orders['ship']>((id) => …)`.
 * @param options The lock options. For example, `waitMs` sets how long a call waits for the lock, in milliseconds
 * (default: `waitMs` of LockModule, 20,000). `onBusy` sets what happens after that time (default: `'throw'`).
 *
 * @throws LockNotAcquiredError from the method, if the lock is still taken after `waitMs`. The method did not run.
 * @throws LockBackendError from the method, if the backend did not respond or the application is shutting down. The
 * method did not run.
 * @throws LockLostError from the method, if the lock was lost while the method ran, for example because the process was
 * paused for longer than `leaseMs`. Another caller may have run at the same time.
 * @throws LockReentrancyError from the method, if its caller already holds the lock and `reentrant` does not allow the
 * nested call.
 * @throws LockConfigError at startup if a key or an option is invalid. If the method is synchronous, the error is
 * thrown earlier, when the class is defined.
 */
export function Locked<
  const Key extends LockKeys | AnyResolver<LockKeys>,
  Policy extends 'throw' | 'skip' = 'throw',
  Fallback extends AnyLiteral = NoFallback,
  Signal extends AnySignal = AnySignal,
>(
  key: Key,
  options?: LockedOptions<Policy | ((busy: LockBusyContext) => Fallback), Signal> & ForeignOptions,
): LockedDecorator<Key, InferredOnBusy<Policy, Fallback>, Signal>;
/**
 * Runs a method under a lock, as `@Locked(key, options)` does, and infers the types of the arguments from the method:
 * ``@Locked<Orders['ship']>((order) => `order:${order.id}`)``.
 */
export function Locked<Method extends LockableMethod>(
  key: LockKeysOrResolver<Parameters<Method>>,
  options?: LockedOptions<AllowedOnBusy<Method>, LockSignal<Parameters<Method>>> & ForeignOptions,
): LockedDecorator<(...args: Parameters<Method>) => string, (busy: LockBusyContext) => ResultValue<Method>>;
export function Locked(key: unknown, options: LockedOptions<OnBusy, LockSignal> = {}): unknown {
  return (target: object, name: string | symbol, descriptor?: PropertyDescriptor): PropertyDescriptor => {
    const operation = getOperationName(target, name);
    const method = getDecoratedMethod(operation, target, descriptor);
    const resultHandler = selectResultHandler(
      operation,
      method,
      Reflect.getMetadata('design:returntype', target, name),
    );
    const declaredOptions = resolveLockedOptions(operation, key, options);
    const { service } = declaredOptions;
    const getLockService = injectLockService(target, service, operation);
    let lockedOptions: ResolvedLockedOptions | undefined;
    let handlesMessages: boolean | undefined;
    // A decorator above `@Locked` is applied later, so its mark is read at the first call. It marks only the outermost
    // wrapper, which is the method of the class.
    const isMarked = (hasMark: (method: object) => boolean): boolean =>
      [wrapper, findMethod(target, name) ?? wrapper].some(hasMark);

    const wrapper: Method = function (...args) {
      // For an `@Sse` method, HandlerWrapper appends the client connection to the arguments.
      const client = args.at(-1) instanceof ClientConnection ? (args.pop() as ClientConnection) : undefined;
      lockedOptions ??= isMarked(isEventListener) ? applyListenerDefaults(declaredOptions) : declaredOptions;
      handlesMessages ??= isMarked(isGatewayHandler) || (isMarked(isMessageHandler) && !isMarked(isGrpcMethodHandler));
      return resultHandler(
        { lockedOptions, operation, instance: this, getLockService, args, client, handlesMessages, position },
        () => method.apply(this, args),
      );
    };
    copyMethodMetadata(wrapper, method);
    const declaration: LockDeclaration = {
      name,
      operation,
      method: wrapper,
      locksMethod: true,
      originalMethod: method,
      service,
      fixedKeys: typeof declaredOptions.keys === 'function' ? [] : declaredOptions.keys,
      isReentrant: declaredOptions.options.reentrant === true,
      configError: declaredOptions.configError,
    };
    const position = { id: declaration, lowerIds: getMethodLocks(target, name) };
    addLockDeclaration(target, declaration);
    // Modify the descriptor in place, because `applyDecorators` ignores a returned descriptor.
    return Object.assign(descriptor!, { value: wrapper });
  };
}

/**
 * Makes `reentrant: 'wait'` the default for an event listener. That matters if the listener is not detached from its
 * emitter, as after an `emitAsync` that nothing awaits.
 */
function applyListenerDefaults(resolved: ResolvedLockedOptions): ResolvedLockedOptions {
  return { ...resolved, options: Object.freeze({ ...resolved.options, [IS_LISTENER]: true }) };
}

/**
 * Returns a name such as `'Orders.ship'`. If the compiler emits standard (TC39) decorators, `name` is a context object
 * that contains the name of the method.
 */
function getOperationName(target: object, name: string | symbol | { readonly name?: string }): string {
  const type = typeof target === 'function' ? target : target.constructor;
  return `${type.name}.${String((name as { readonly name?: string }).name ?? name)}`;
}

/** @throws LockConfigError if the decorator is not on an instance method, or `experimentalDecorators` is off. */
function getDecoratedMethod(operation: string, target: object, descriptor: PropertyDescriptor | undefined): Method {
  if (typeof target !== 'function' && typeof descriptor?.value === 'function') return descriptor.value as Method;
  throw new LockConfigError(
    `${operation}: @Locked works only on methods of instances, and with experimentalDecorators in tsconfig.json, as Nest needs ` +
      'it. For other code, call LockService.run.',
  );
}
