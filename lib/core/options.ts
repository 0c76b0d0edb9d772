import type { LockBackend } from './backend.js';
import { LockConfigError, quote, show } from './errors.js';
import { type OwnerAt, ownerOf } from './inspection.js';
import { type Lock, MAX_HAND_OFFS } from './lock.js';
import type { LockMode } from './sharing-rule.js';

/** Options of `acquire`, `tryAcquire` and `run`. All durations are in milliseconds. */
export interface AcquireOptions {
  /** How many callers may hold the lock at the same time. Default: `'exclusive'`, which is one. */
  readonly mode?: LockMode | undefined;
  /**
   * How long to wait for the lock, in milliseconds. Then the call fails with LockUnavailableError. 0: try once.
   * Infinity: no limit. Default: `waitMs` of the module, 20 000; for `tryAcquire` 0.
   */
  readonly waitMs?: number | undefined;
  /**
   * How long the call may go on after `waitMs` if the backend does not answer, in milliseconds. Then it fails with
   * LockBackendError. Time in which the event loop of this process was blocked does not count. Default: 1000.
   */
  readonly answerWithinMs?: number | undefined;
  /**
   * Lease duration in milliseconds, at least 100. The lock is renewed while it is held. If the process crashes, the
   * lock expires after this time. Default: `leaseMs` of the module, 10 000.
   */
  readonly leaseMs?: number | undefined;
  /** The lock counts as lost after this time, in milliseconds, and `lock.signal` aborts. Default: no limit. */
  readonly maxHoldMs?: number | undefined;
  /**
   * Ends the waiting: the call rejects with the signal's reason. Has no effect after the lock is acquired. Default:
   * none.
   */
  readonly signal?: AbortSignal | undefined;
  /**
   * Name of the calling code, such as `'Orders.ship'`. Shown in events, metrics, `inspect` and the dashboard, so
   * use few different names. Default: class and method with `@Locked` and `LockInterceptor`, otherwise none.
   */
  readonly site?: string | undefined;
}

/** More options of `run`, `@Locked` and `LockInterceptor`. */
export interface RunOptions extends AcquireOptions {
  /**
   * Keeps the key locked for at least this time after it was acquired, in milliseconds, even if the code ends sooner.
   * Use it for a cron job that replicas start at nearly the same time. `leaseMs` is raised to this time if it is
   * shorter. Default: 0.
   */
  readonly minHoldMs?: number | undefined;
  /**
   * If the lock was lost while the code ran: `'throw'` LockLostError, or `'ignore'` the loss and return the value.
   * Default: `'throw'`.
   */
  readonly onLost?: 'throw' | 'ignore' | undefined;
  /**
   * What happens if the code that calls already holds the lock. Default: `false`.
   * - `false`: the call fails with LockReentrancyError at once, because the two calls could wait for each other for ever.
   * - `true`: it runs under the lock that is already held, with the `leaseMs`, `minHoldMs` and `maxHoldMs` of that
   *   lock. Parallel nested calls take turns. The key stays locked until all of them have ended. Risk: a queue or pool may
   *   start the task of another request in the context of this one. That task then runs beside the holder, unless it was
   *   bound with `AsyncResource.bind`.
   * - `'wait'`: it waits until its caller has released the lock. Use it for work that the caller does not await, such
   *   as the listener of an event.
   */
  readonly reentrant?: boolean | 'wait' | undefined;
  /**
   * Runs the code in a database transaction. The lock is acquired before the transaction begins, and released after the
   * commit. If the lock is lost before the commit, the transaction is rolled back and the call fails with
   * LockLostError, whatever `onLost` is. Needs the option `transactions` of the module. Default: false.
   */
  readonly transaction?: boolean | undefined;
}

/** Runs code under a lock in a database transaction. `FencedTransactions` of `nestjs-locked/transactions` is one. */
export interface LockTransactions {
  /**
   * Called when code asks for a key that it does not hold.
   *
   * @throws LockConfigError if the code is inside an open transaction, because the lock would be released before the
   * commit.
   */
  checkLocking(key: string): void;
  /**
   * Runs `body` in a transaction that is committed before this resolves, or rolled back if it rejects. If the caller holds the
   * lock already, `body` joins its transaction.
   *
   * @throws LockConfigError inside a transaction that was opened in another way.
   */
  run<T>(lock: Lock, body: () => Promise<T>): Promise<T>;
}

export interface LockManagerOptions {
  /** Where the locks are stored, such as `new RedisBackend({ url })`. */
  readonly backend: LockBackend;
  /**
   * Lease duration in milliseconds, at least 100. Locks are renewed while they are held. If the process crashes, they
   * expire after this time. Default: 10 000.
   */
  readonly leaseMs?: number | undefined;
  /**
   * How long a caller waits for a lock, in milliseconds, before LockUnavailableError. Default: 20 000, so that callers
   * outlast the lease of a process that crashed.
   */
  readonly waitMs?: number | undefined;
  /**
   * How many times in a row a lock may pass between callers of this process without a request to the backend, 0 to
   * 1023. Then the next process has its turn. 0: strict order of arrival over all processes, which costs more requests.
   * Default: 16.
   */
  readonly localHandOffs?: number | undefined;
  /**
   * How many callers of this process may wait for one key. The next one fails with LockUnavailableError at once.
   * Default: 10 000.
   */
  readonly maxWaiters?: number | undefined;
  /**
   * How long requests and locked methods have to end during a shutdown, in milliseconds. They still get locks until then.
   * Default: 10 000.
   */
  readonly drainMs?: number | undefined;
  /**
   * Description of this process in `inspect` and on the dashboard: application name, host name, process id and
   * `site`. false stores none of it. Default: `{}`, with the application name from the environment variable
   * `npm_package_name`.
   */
  readonly owner?: false | { readonly application?: string | undefined } | undefined;
  /**
   * Begins the transactions of calls with `transaction: true`, and rejects calls that ask for a lock inside an open
   * transaction: `new FencedTransactions({ … })` of `nestjs-locked/transactions`. Default: none.
   */
  readonly transactions?: LockTransactions | undefined;
  /** Name of this lock manager in events. Default: `'default'`. LockModule sets the name of its service. */
  readonly name?: string | undefined;
}

type Complete<T> = { readonly [K in keyof T]-?: Exclude<T[K], undefined> };

/** The options of a lock manager, checked and with all defaults. */
export interface Defaults extends Complete<Omit<LockManagerOptions, 'backend' | 'owner' | 'transactions'>> {
  readonly ownerAt: OwnerAt;
  readonly transactions: LockTransactions | undefined;
}

/** The options of one call, checked and with all defaults. */
export interface LockRequest extends Complete<Omit<RunOptions, 'mode' | 'signal' | 'site'>> {
  readonly maxHolders: number;
  readonly signal: AbortSignal | undefined;
  readonly site: string | undefined;
  /** Whether the lock is for the body of a `run`, whose end is known. */
  readonly hasBody: boolean;
  /** Description of the process for its claim. */
  readonly owner: string | undefined;
}

const MIN_LEASE_MS = 100;
/** About 24 days: the longest time that timers and stores keep exactly. */
const MAX_LEASE_MS = 2 ** 31 - 1;

/** The allowed values of an option: in words, for its error, and as a check. */
type Rule = readonly [expected: string, isValid: (value: unknown) => boolean];

const DURATION: Rule = ['a number of milliseconds, 0 or more', (value) => isFrom(value, 0)];
const LEASE: Rule = [
  `from ${MIN_LEASE_MS} to ${MAX_LEASE_MS} milliseconds`,
  (value) => isFrom(value, MIN_LEASE_MS, MAX_LEASE_MS),
];

const ACQUIRE_OPTIONS: Record<keyof AcquireOptions, Rule> = {
  mode: [`'exclusive', 'shared' or { limit: n } with a whole number n`, (value) => maxHoldersOf(value) > 0],
  waitMs: DURATION,
  answerWithinMs: DURATION,
  leaseMs: LEASE,
  maxHoldMs: ['more than 0 milliseconds', (value) => isFrom(value, 0) && value > 0],
  signal: ['an AbortSignal', isSignal],
  site: ['a string', (value) => typeof value === 'string'],
};
const RUN_OPTIONS: Record<keyof RunOptions, Rule> = {
  ...ACQUIRE_OPTIONS,
  minHoldMs: [`from 0 to ${MAX_LEASE_MS} milliseconds`, (value) => isFrom(value, 0, MAX_LEASE_MS)],
  onLost: [`'throw' or 'ignore'`, (value) => value === 'throw' || value === 'ignore'],
  reentrant: [`true, false or 'wait'`, (value) => typeof value === 'boolean' || value === 'wait'],
  transaction: ['true or false', (value) => typeof value === 'boolean'],
};
const MANAGER_OPTIONS: Record<keyof LockManagerOptions, Rule> = {
  backend: ['a LockBackend, such as new MemoryBackend()', (value) => has(value, 'claim')],
  leaseMs: LEASE,
  waitMs: DURATION,
  localHandOffs: [`a whole number from 0 to ${MAX_HAND_OFFS}`, (value) => isCount(value, 0, MAX_HAND_OFFS)],
  maxWaiters: ['a whole number from 1, or Infinity', (value) => value === Infinity || isCount(value, 1)],
  drainMs: DURATION,
  owner: ['false, or an object with the name of the application', isOwner],
  transactions: ['an object such as new FencedTransactions({ … })', (value) => has(value, 'run')],
  name: ['a string that is not empty', (value) => typeof value === 'string' && value !== ''],
};

export function readDefaults(options: LockManagerOptions): Defaults {
  // Unlike the other options, `backend` has no default.
  checkOptions({ ...options, backend: options?.backend ?? null }, MANAGER_OPTIONS);
  const { leaseMs = 10_000, waitMs = 20_000, drainMs = 10_000, localHandOffs = 16, maxWaiters = 10_000 } = options;
  const { owner = {}, transactions, name = 'default' } = options;
  const ownerAt = owner === false ? () => undefined : ownerOf(owner.application);
  return { leaseMs, waitMs, localHandOffs, maxWaiters, drainMs, ownerAt, transactions, name };
}

/**
 * Reads the options of one call. `hasBody`: of `run`, which has more of them.
 *
 * @throws LockConfigError if an option is wrong.
 */
export function readRequest(
  options: RunOptions,
  defaults: Pick<Defaults, 'leaseMs' | 'waitMs' | 'ownerAt'>,
  hasBody: boolean,
): LockRequest {
  if (typeof options !== 'object' || options === null)
    throw new LockConfigError(`options must be an object, not ${show(options)}`);
  checkOptions(options, hasBody ? RUN_OPTIONS : ACQUIRE_OPTIONS);
  const { leaseMs = defaults.leaseMs, waitMs = defaults.waitMs, answerWithinMs = 1_000 } = options;
  const { minHoldMs = 0, maxHoldMs = Infinity, mode = 'exclusive', signal, site } = options;
  const { onLost = 'throw', reentrant = false, transaction = false } = options;
  if (minHoldMs > maxHoldMs) throw bad('minHoldMs', minHoldMs, `at most maxHoldMs, which is ${maxHoldMs}`);
  return {
    maxHolders: maxHoldersOf(mode),
    leaseMs: Math.max(leaseMs, minHoldMs),
    waitMs,
    answerWithinMs,
    minHoldMs,
    maxHoldMs,
    signal,
    site,
    onLost,
    reentrant,
    transaction,
    hasBody,
    owner: defaults.ownerAt(site),
  };
}

function isFrom(value: unknown, least: number, most = Infinity): value is number {
  return typeof value === 'number' && value >= least && value <= most;
}

function isCount(value: unknown, least: number, most?: number): value is number {
  return Number.isSafeInteger(value) && isFrom(value, least, most);
}

function has(value: unknown, method: string): boolean {
  return typeof (value as Readonly<Record<string, unknown>> | null)?.[method] === 'function';
}

function isSignal(value: unknown): boolean {
  return typeof (value as AbortSignal | null)?.aborted === 'boolean' && has(value, 'addEventListener');
}

function isOwner(value: unknown): boolean {
  const { application = '' } = Object(value) as { readonly application?: unknown };
  return value === false || (typeof value === 'object' && value !== null && typeof application === 'string');
}

/** Returns 0 for an invalid mode. */
function maxHoldersOf(mode: unknown): number {
  if (mode === 'exclusive') return 1;
  if (mode === 'shared') return Infinity;
  const { limit } = Object(mode) as { readonly limit?: unknown };
  return isCount(limit, 1, MAX_LEASE_MS) ? limit : 0;
}

function bad(name: string, value: unknown, expected: string): LockConfigError {
  return new LockConfigError(`${name} must be ${expected}, not ${show(value)}`);
}

/** @throws LockConfigError for an unknown option or a wrong value. */
function checkOptions(options: object, rules: Readonly<Record<string, Rule>>): void {
  checkNames(options, rules);
  for (const [name, [expected, isValid]] of Object.entries(rules)) {
    const value: unknown = Reflect.get(options, name);
    if (value !== undefined && !isValid(value)) throw bad(name, value, expected);
  }
}

/**
 * @throws LockConfigError for an option that does not exist, because it would be ignored: `mod: 'shared'` locks
 * exclusively.
 */
export function checkNames(options: object, known: Readonly<Record<string, unknown>>): void {
  for (const name of Object.keys(options)) {
    if (Object.hasOwn(known, name) || Reflect.get(options, name) === undefined) continue;
    throw new LockConfigError(`unknown option ${quote(name)}. The options are ${Object.keys(known).join(', ')}.`);
  }
}

/** One key or several. Several keys are acquired as one lock. */
export type Keys = string | readonly string[];

export const MAX_KEY_BYTES = 1024;

/** Checks the keys of one call and returns each once. They are sorted, so that two calls never wait for each other. */
export function readKeys(keys: Keys): readonly string[] {
  // Not `map`, which skips the holes of a sparse list.
  const checked = Array.isArray(keys) ? Array.from(keys, readKey) : [readKey(keys)];
  if (checked.length === 0) throw new LockConfigError('keys must not be an empty list. Give at least one key.');
  return checked.length === 1 ? checked : [...new Set(checked)].toSorted();
}

function readKey(key: unknown): string {
  if (typeof key !== 'string') throw new LockConfigError(`key must be a string, not ${show(key)}`);
  if (key === '')
    throw new LockConfigError('key must not be an empty string, because all callers would share one lock', key);
  // A string is never longer in UTF-16 units than in UTF-8 bytes, so the exact count is rarely needed.
  if (key.length > MAX_KEY_BYTES || (key.length * 3 > MAX_KEY_BYTES && Buffer.byteLength(key) > MAX_KEY_BYTES)) {
    throw new LockConfigError(
      `key ${quote(key)} is longer than ${MAX_KEY_BYTES} bytes. Use a hash of its long part.`,
      key,
    );
  }
  // Two different lone surrogates become the same bytes, and so two keys would become one lock.
  if (!key.isWellFormed())
    throw new LockConfigError(`key ${quote(key)} is not well-formed Unicode: it has a lone surrogate`, key);
  return key;
}
