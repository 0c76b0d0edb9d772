import { INTERNALS } from '../core/api/internals.js';
import { normalizeKeys } from '../core/api/keys.js';
import type { RunOptions } from '../core/api/lock-options.interface.js';
import { resolveLockRequest, RUN_OPTION_RULES } from '../core/api/options.js';
import type { LockManager } from '../core/lock-manager.js';
import { LockConfigError } from '../errors/lock-config.error.js';
import { quote } from '../errors/messages.js';
import { DEFAULT_MODULE_NAME } from '../lock.constants.js';
import { MODULE_NAME_RULE, type OptionRules, validateOptions } from '../utils/validate-options.js';
import type { ClientConnection } from './client-connection.js';
import { containsText } from './contains-text.js';
import type { StackPosition } from './lock-stack.js';
import type { LockedOptions, LockSignal, OnBusy } from './locked-options.interface.js';
import type { LockedCall } from './run-unless-busy.js';

/** A function that computes the key or the signal from the arguments of a call. */
type ResolverFunction = (this: unknown, ...args: unknown[]) => unknown;

/** The validated key and options of one `@Locked` or `LockInterceptor`. The lock manager adds its defaults later. */
export interface ResolvedLockedOptions {
  /** The options for `LockManager.run`. They are frozen, so that the lock manager can cache their resolved form. */
  readonly options: RunOptions;
  readonly onBusy: OnBusy;
  readonly service: string;
  /** The keys that all calls use, or a function that computes the keys for each call. */
  readonly keys: readonly string[] | ResolverFunction;
  /** Computes the signal for each call. Without this function, all calls use `options.signal`, if that is set. */
  readonly getSignal?: ResolverFunction | undefined;
  /** The first error in the key or the options. If it is set, every call throws it. */
  readonly configError?: LockConfigError | undefined;
}

const [, isAbortSignal] = RUN_OPTION_RULES.signal;
export const LOCKED_OPTION_RULES: OptionRules<LockedOptions> = {
  ...RUN_OPTION_RULES,
  signal: ['an AbortSignal or a function', (value) => typeof value === 'function' || isAbortSignal(value)],
  onBusy: [
    `'throw', 'skip' or a function`,
    (value) => value === 'throw' || value === 'skip' || typeof value === 'function',
  ],
  service: MODULE_NAME_RULE,
};

/** The texts that show a mistake in a key function. See `normalizeComputedKeys`. */
const KEY_MISTAKES = [
  {
    keyPattern: /^([a-z]+[^a-z\d])?undefined$/i,
    inputPattern: /undefined/i,
    problem: 'a value that is undefined. Check the arguments of this call.',
  },
  {
    keyPattern: /\[object \w+\]/i,
    inputPattern: /\[object \w+\]/i,
    problem: 'an object or a promise. Use its ID, as in (order) => `order:${order.id}`, and await a promise first.',
  },
] as const;

/** Defaults for validating options before the lock manager is known. Their values do not affect the result. */
const PLACEHOLDER_DEFAULTS = { leaseMs: 1_000, waitMs: 0, backendTimeoutMs: 0, encodeProcessInfo: () => undefined };

/**
 * Validates the key and the options of a lock decorator. An error is returned in `configError` instead of being thrown.
 *
 * @param operation The locked method, such as `'Orders.ship'`. It is the prefix of error messages, and the default of
 * the `operation` option.
 */
export function resolveLockedOptions(
  operation: string,
  key: unknown,
  options: LockedOptions<OnBusy, LockSignal>,
): ResolvedLockedOptions {
  let lockedOptions: ResolvedLockedOptions = { options: {}, onBusy: 'throw', service: DEFAULT_MODULE_NAME, keys: [] };
  const configError = captureConfigError(operation, () => {
    validateOptions(options, LOCKED_OPTION_RULES);
    const { onBusy = 'throw', service = DEFAULT_MODULE_NAME, signal, ...rest } = options;
    const isSignalFunction = typeof signal === 'function';
    const waitMs = rest.waitMs ?? (onBusy === 'throw' ? undefined : 0);
    const runOptions = {
      ...rest,
      waitMs,
      operation: rest.operation ?? operation,
      ...(!isSignalFunction && { signal }),
    };
    resolveLockRequest(runOptions, PLACEHOLDER_DEFAULTS, true);
    const keys = typeof key === 'function' ? (key as ResolverFunction) : normalizeFixedKeys(key);
    const getSignal = isSignalFunction ? (signal as ResolverFunction) : undefined;
    lockedOptions = { options: Object.freeze(runOptions), onBusy, service, keys, getSignal };
  });
  return { ...lockedOptions, configError };
}

/** One call of a locked method or handler, before its keys and its signal are computed. */
export interface Invocation {
  readonly lockedOptions: ResolvedLockedOptions;
  readonly operation: string;
  readonly instance: unknown;
  readonly getLockService: (instance: unknown) => LockManager;
  /** The arguments for the key function and the signal function. */
  readonly args: unknown[];
  /**
   * The raw input of the call, such as the data of an HTTP request. A key such as `order:undefined` is normally
   * rejected, but is accepted if this input contains the text "undefined". See `normalizeComputedKeys`. Default:
   * `args`.
   */
  readonly input?: readonly unknown[];
  /** The connection of the HTTP client, if any. The call stops waiting for the lock when the client cancels it. */
  readonly client: ClientConnection | undefined;
  /** Whether a `@Locked` method handles messages. See `keepUntilHandled`. */
  readonly handlesMessages?: boolean;
  readonly position: StackPosition;
}

/**
 * Computes the keys and the signal of a call, and finds its lock service.
 *
 * @throws LockConfigError if the options are invalid, if the key function or the signal function returns an invalid
 * value, or if the instance has no lock service.
 */
export function resolveInvocation({
  lockedOptions,
  operation,
  instance,
  getLockService,
  args,
  input = args,
  position,
}: Invocation): LockedCall {
  const { options, onBusy, keys, getSignal } = lockedOptions;
  if (lockedOptions.configError !== undefined) throw lockedOptions.configError;
  const call = { locks: getLockService(instance), keys: keys as readonly string[], options, onBusy, position };
  const computedKeys = typeof keys === 'function' ? keys.apply(instance, args) : undefined;
  if (getSignal) call.options = { ...options, signal: getSignal.apply(instance, args) as AbortSignal | undefined };
  const configError = captureConfigError(operation, () => {
    if (typeof keys === 'function') call.keys = normalizeComputedKeys(computedKeys, input);
    if (getSignal) resolveLockRequest(call.options, PLACEHOLDER_DEFAULTS, true);
  });
  if (configError === undefined) return call;
  call.locks[INTERNALS].rejectCall(options, configError);
  throw configError;
}

/**
 * Runs `check`, and returns the LockConfigError that it throws, with `operation` as a prefix of the message. The error
 * is returned instead of thrown, so that the startup validation can report the errors of all methods together.
 */
export function captureConfigError(operation: string, check: () => void): LockConfigError | undefined {
  try {
    check();
    return undefined;
  } catch (error) {
    if (!(error instanceof LockConfigError)) throw error;
    return new LockConfigError(`${operation}: ${error.message}`, error.key, { cause: error });
  }
}

/**
 * Validates and normalizes keys that are written in a decorator.
 *
 * @throws LockConfigError if a key is invalid, or has a placeholder that nothing would replace.
 */
export function normalizeFixedKeys(fixedKeys: unknown): readonly string[] {
  const keys = normalizeKeys(fixedKeys as string);
  const template = keys.find((key) => key.includes('${'));
  if (template === undefined) return keys;
  throw new LockConfigError(
    `key ${quote(template)} is fixed text, so all calls would share one lock. Pass a function, and use backticks: ` +
      `(…) => \`${quote(template).slice(1, -1)}\``,
    template,
  );
}

/**
 * Validates and normalizes the result of a key function.
 *
 * A key that has only `undefined` after its prefix, such as `order:undefined`, is rejected, because all calls without
 * an id would share one lock. A key that also has another value, such as `list:7:undefined`, is accepted, because the
 * missing value may be an optional filter. A key that contains the text of an object, such as `[object Object]`, is
 * also rejected. The exception to these rules is a call whose `input` contains the text in question.
 *
 * @throws LockConfigError if a key is invalid.
 */
export function normalizeComputedKeys(computedKeys: unknown, input: readonly unknown[]): readonly string[] {
  const keys = normalizeKeys(computedKeys as string);
  for (const { keyPattern, inputPattern, problem } of KEY_MISTAKES) {
    const suspectKey = keys.find((key) => keyPattern.test(key));
    if (suspectKey === undefined || containsText(input, inputPattern)) continue;
    throw new LockConfigError(`key ${quote(suspectKey)} was made of ${problem}`, suspectKey);
  }
  return keys;
}
