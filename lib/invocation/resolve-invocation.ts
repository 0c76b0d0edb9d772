import { normalizeKeys } from '../core/keys.js';
import type { LockManager } from '../core/lock-manager.js';
import type { RunOptions } from '../core/lock-options.interface.js';
import { resolveLockRequest } from '../core/options.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { quote } from '../errors/messages.js';
import { DEFAULT_NAME } from '../lock.constants.js';
import type { Client } from './client-disconnect.js';
import { getLockServiceToken } from './get-lock-service-token.util.js';
import type { LockedOptions, LockSignal, OnBusy } from './locked-options.interface.js';
import type { LockedCall } from './run-locked.js';

type OfCall = (this: unknown, ...args: unknown[]) => unknown;

/** The key and the options of one `@Locked` or `LockInterceptor`, checked. The lock manager adds its defaults later. */
export interface LockTerms {
  /** Frozen, because a lock manager reads options that cannot change only once. */
  readonly options: RunOptions;
  readonly onBusy: OnBusy;
  readonly service: string;
  /** The keys of all calls, or the function that makes those of one. */
  readonly keys: readonly string[] | OfCall;
  /** Returns the signal of one call. undefined: all calls have the signal in `options`, or none. */
  readonly signalOf?: OfCall | undefined;
  /** The first mistake in the key or the options. With it, every call fails. */
  readonly problem?: LockConfigError | undefined;
}

/** Any valid defaults. The check of the options does not depend on them. */
const VALID_DEFAULTS = { leaseMs: 1_000, waitMs: 0, ownerAt: () => undefined };

/**
 * Checks the key and the options. `operation` is the locked method, such as `'Orders.ship'`. Messages begin with it, and it is the
 * default of the option `operation`.
 */
export function readTerms(operation: string, key: unknown, options: LockedOptions<OnBusy, LockSignal>): LockTerms {
  let terms: LockTerms = { options: {}, onBusy: 'throw', service: DEFAULT_NAME, keys: [] };
  const problem = problemOf(operation, () => {
    if (typeof options !== 'object' || options === null) throw new LockConfigError('options must be an object');
    const { onBusy = 'throw', service = DEFAULT_NAME, signal, ...rest } = options;
    if (onBusy !== 'throw' && onBusy !== 'skip' && typeof onBusy !== 'function')
      throw new LockConfigError(`onBusy must be 'throw', 'skip' or a function`);
    getLockServiceToken(service);
    const isOfCall = typeof signal === 'function';
    const waitMs = rest.waitMs ?? (onBusy === 'throw' ? undefined : 0);
    const run = { ...rest, waitMs, operation: rest.operation ?? operation, ...(!isOfCall && { signal }) };
    resolveLockRequest(run, VALID_DEFAULTS, true);
    const keys = typeof key === 'function' ? (key as OfCall) : normalizeKeys(key as string);
    const signalOf = isOfCall ? (signal as OfCall) : undefined;
    terms = { options: Object.freeze(run), onBusy, service, keys, signalOf };
  });
  return { ...terms, problem };
}

/** Who calls a locked method or handler, and with what. */
export interface Caller {
  readonly terms: LockTerms;
  readonly operation: string;
  readonly instance: unknown;
  readonly locksOf: (instance: unknown) => LockManager;
  /** The arguments of the functions in the terms. */
  readonly args: unknown[];
  /** What the client has sent. Default: `args`. */
  readonly input?: readonly unknown[];
  /** If it leaves, the call stops waiting. */
  readonly client: Client | undefined;
}

/**
 * Returns the call with its own keys and signal.
 *
 * @throws LockConfigError if the terms are wrong, a function in them returns something wrong, or there is no lock service.
 */
export function callOf({ terms, operation, instance, locksOf, args, input = args }: Caller): LockedCall {
  const { options, onBusy, keys, signalOf } = terms;
  if (terms.problem !== undefined) throw terms.problem;
  const call = { locks: locksOf(instance), keys: keys as readonly string[], options, onBusy };
  const made = typeof keys === 'function' ? keys.apply(instance, args) : undefined;
  if (signalOf) call.options = { ...options, signal: signalOf.apply(instance, args) as AbortSignal | undefined };
  const problem = problemOf(operation, () => {
    if (typeof keys === 'function') call.keys = readKeysOfCall(made, input);
    if (signalOf) resolveLockRequest(call.options, VALID_DEFAULTS, true);
  });
  if (problem !== undefined) throw problem;
  return call;
}

/** Returns the LockConfigError that the check throws, with the name of the locked method, so that others can be found, too. */
export function problemOf(operation: string, check: () => void): LockConfigError | undefined {
  try {
    check();
    return undefined;
  } catch (error) {
    if (!(error instanceof LockConfigError)) throw error;
    return new LockConfigError(`${operation}: ${error.message}`, error.key, { cause: error });
  }
}

/**
 * Checks the keys that the key function has made of the arguments of one call.
 *
 * @throws LockConfigError also for a name with nothing but `undefined`, such as `order:undefined`, because all calls without
 * an id would share its lock. A key with another value, such as `list:7:undefined`, is accepted: a filter may be optional.
 */
function readKeysOfCall(made: unknown, input: readonly unknown[]): readonly string[] {
  const keys = normalizeKeys(made as string);
  const broken = keys.find((each) => /^([a-z]+[^a-z\d])?undefined$/i.test(each));
  if (broken === undefined || hasUndefinedText(input)) return keys;
  throw new LockConfigError(
    `key ${quote(broken)} was made of a value that is undefined. Check the arguments of this call.`,
    broken,
  );
}

/** Returns whether a string in the value contains the text "undefined". */
function hasUndefinedText(value: unknown, depth = 3): boolean {
  if (typeof value === 'string') return /undefined/i.test(value);
  if (typeof value !== 'object' || value === null || depth === 0) return false;
  return Object.values(value).some((each) => hasUndefinedText(each, depth - 1));
}
