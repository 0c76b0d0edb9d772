import 'reflect-metadata';
import { LockConfigError } from '../errors/lock-config.error.js';
import { heldPromise, holdOf } from '../invocation/result-handlers.js';
import { declareLocked } from '../invocation/lock-metadata.util.js';
import { imitate, type Method } from '../invocation/wrap-method.util.js';
import { Client } from '../invocation/client-disconnect.js';
import type { LockedOptions, LockSignal } from '../invocation/locked-options.interface.js';
import { type LockTerms, readTerms } from '../invocation/resolve-invocation.js';
import type { LockBusyContext, OnBusy } from '../invocation/locked-options.interface.js';
import type {
  ChosenOf,
  Literal,
  LockableMethod,
  LockedDecorator,
  LockKey,
  NoAnswer,
  OnBusyOf,
  ResultOf,
} from './locked.types.js';
import { injectLockService } from '../invocation/lock-service-injection.util.js';

/**
 * Runs a method under a lock: calls with the same key run one after the other. That holds in all replicas of the
 * application if the `backend` of LockModule is a server that they share.
 *
 * For example, put ``@Locked((order: Order) => `order:${order.id}`)`` above the method `ship(order: Order)`. A second
 * call for the same order then waits until the first one has ended.
 *
 * Put `@Locked` above `@Transactional()`. Otherwise the lock is released before the commit, and updates are lost.
 *
 * Works in every class that Nest creates: providers, controllers, resolvers, gateways, message handlers and jobs. The
 * method must return a promise, an Observable or an async iterable, because it may have to wait. The lock is held until
 * the promise settles or the stream ends, also if the promise resolves with a stream. Set `maxHoldMs` if its reader may
 * never finish.
 *
 * If your method returns an Observable, write that return type, and import `Observable` as a value, not with `import type`.
 * Otherwise the call may return a promise of the Observable.
 *
 * @param key a string, a list of strings that are locked together, or a function of the method's arguments that returns
 * one of these. In a `function`, `this` is the instance.
 * @param options such as `waitMs`: how long a call waits for the lock, in milliseconds (default: `waitMs` of
 * LockModule, 20 000), and `onBusy`: what happens after that (default: `'throw'`).
 *
 * @throws LockNotAcquiredError from the method, if other callers held the lock for `waitMs`. The method did not run.
 * @throws LockBackendError from the method, if the server with the locks did not answer or the application is shutting
 * down. The method did not run.
 * @throws LockLostError from the method, if the lock was lost while it ran, for example because the process was paused
 * for longer than `leaseMs`. Another caller may have run at the same time.
 * @throws LockReentrancyError from the method, if its caller already holds the lock.
 * @throws LockConfigError at start-up if a key or an option is wrong, and at once if the method cannot wait for a lock.
 */
export function Locked<
  const Key extends LockKey,
  Policy extends 'throw' | 'skip' = 'throw',
  Answer extends Literal = NoAnswer,
  Signal extends LockSignal = AbortSignal,
>(
  key: Key,
  options?: LockedOptions<Policy | ((busy: LockBusyContext) => Answer), Signal>,
): LockedDecorator<Key, ChosenOf<Policy, Answer>, Signal>;
/**
 * Runs a method under a lock, as `@Locked(key, options)` does, and infers the types of the arguments from the method:
 * ``@Locked<Orders['ship']>((order) => `order:${order.id}`)``.
 */
export function Locked<Method extends LockableMethod>(
  key: LockKey<Parameters<Method>>,
  options?: LockedOptions<OnBusyOf<Method>, LockSignal<Parameters<Method>>>,
): LockedDecorator<(...args: Parameters<Method>) => string, (busy: LockBusyContext) => ResultOf<Method>>;
export function Locked(key: unknown, options: LockedOptions<OnBusy, LockSignal> = {}): unknown {
  return (target: object, name: string | symbol, descriptor?: PropertyDescriptor): PropertyDescriptor => {
    const operation = operationOf(target, name);
    const method = methodOf(operation, target, descriptor);
    const hold = holdOf(operation, method, Reflect.getMetadata('design:returntype', target, name));
    const read = readTerms(operation, key, options);
    const { service } = read;
    const locksOf = injectLockService(target, service, operation);
    let terms: LockTerms | undefined;

    const wrapper: Method = function (...args) {
      const client = args.at(-1) instanceof Client ? (args.pop() as Client) : undefined;
      // Not sooner, because `@OnEvent` may stand above.
      terms ??= isEventListener(wrapper) ? afterCaller(read) : read;
      return hold({ terms, operation, instance: this, locksOf, args, client }, () => method.apply(this, args));
    };
    imitate(wrapper, method);
    const transaction = read.options.transaction === true;
    const problem =
      transaction && hold !== heldPromise
        ? new LockConfigError(`${operation}: with transaction: true, the method must return a promise`)
        : read.problem;
    const declaration = { name, operation, method: wrapper, below: method, service, transaction, problem };
    declareLocked(target, declaration, { key, options, service });
    // Changes the descriptor itself, because `applyDecorators` ignores a returned one.
    return Object.assign(descriptor!, { value: wrapper });
  };
}

function isEventListener(method: object): boolean {
  return Reflect.hasOwnMetadata('EVENT_LISTENER_METADATA', method);
}

/** The code that emits an event calls its listeners, and does not await them. So they wait for its locks. */
function afterCaller(terms: LockTerms): LockTerms {
  const { reentrant = 'wait', ...options } = terms.options;
  return { ...terms, options: Object.freeze({ ...options, reentrant }) };
}

/** Returns class and method. In a standard decorator, `name` is an object with the name. */
function operationOf(target: object, name: string | symbol | { readonly name?: string }): string {
  const type = typeof target === 'function' ? target : target.constructor;
  return `${type.name}.${String((name as { readonly name?: string }).name ?? name)}`;
}

function methodOf(operation: string, target: object, descriptor: PropertyDescriptor | undefined): Method {
  if (typeof target !== 'function' && typeof descriptor?.value === 'function') return descriptor.value as Method;
  throw new LockConfigError(
    `${operation}: @Locked works only on methods of instances, and with experimentalDecorators in tsconfig.json, as Nest needs ` +
      'it. For other code, call LockService.run.',
  );
}
