import { LockConfigError } from '../errors/lock-config.error.js';
import { show } from '../errors/messages.js';
import { MAX_HAND_OFFS } from './fencing-token.js';
import type { AcquireOptions, LockManagerOptions, TransactionRunner, RunOptions } from './lock-options.interface.js';
import { type OwnerAt, ownerOf } from './lock-owner.js';
import { bad, checkOptions, has, isCount, isFrom, type Rule } from './utils/validate-options.js';

type Complete<T> = { readonly [K in keyof T]-?: Exclude<T[K], undefined> };

/** The options of a lock manager, checked and with all defaults. */
export interface ResolvedManagerOptions extends Complete<
  Omit<LockManagerOptions, 'backend' | 'owner' | 'transactions'>
> {
  readonly ownerAt: OwnerAt;
  readonly transactions: TransactionRunner | undefined;
}

/** The options of one call, checked and with all defaults. */
export interface LockRequest extends Complete<Omit<RunOptions, 'mode' | 'signal' | 'operation'>> {
  readonly maxHolders: number;
  readonly signal: AbortSignal | undefined;
  readonly operation: string | undefined;
  /** Whether the lock is for the body of a `run`, whose end is known. */
  readonly hasBody: boolean;
  /** Description of the process for its claim. */
  readonly owner: string | undefined;
}

const MIN_LEASE_MS = 100;
/** About 24 days: the longest time that timers and stores keep exactly. */
const MAX_LEASE_MS = 2 ** 31 - 1;

const DURATION: Rule = ['a number of milliseconds, 0 or more', (value) => isFrom(value, 0)];
const LEASE: Rule = [
  `from ${MIN_LEASE_MS} to ${MAX_LEASE_MS} milliseconds`,
  (value) => isFrom(value, MIN_LEASE_MS, MAX_LEASE_MS),
];

const ACQUIRE_OPTIONS: Record<keyof AcquireOptions, Rule> = {
  mode: [`'exclusive', 'shared' or { limit: n } with a whole number n`, (value) => maxHoldersOf(value) > 0],
  waitMs: DURATION,
  backendTimeoutMs: DURATION,
  leaseMs: LEASE,
  maxHoldMs: ['more than 0 milliseconds', (value) => isFrom(value, 0) && value > 0],
  signal: ['an AbortSignal', isSignal],
  operation: ['a string', (value) => typeof value === 'string'],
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
  maxLocalHandOffs: [`a whole number from 0 to ${MAX_HAND_OFFS}`, (value) => isCount(value, 0, MAX_HAND_OFFS)],
  maxWaiters: ['a whole number from 1, or Infinity', (value) => value === Infinity || isCount(value, 1)],
  drainMs: DURATION,
  owner: ['false, or an object with the name of the application', isOwner],
  transactions: ['an object such as new FencedTransactions({ … })', (value) => has(value, 'run')],
  name: ['a string that is not empty', (value) => typeof value === 'string' && value !== ''],
};

export function resolveManagerOptions(options: LockManagerOptions): ResolvedManagerOptions {
  // Unlike the other options, `backend` has no default.
  checkOptions({ ...options, backend: options?.backend ?? null }, MANAGER_OPTIONS);
  const { leaseMs = 10_000, waitMs = 20_000, drainMs = 10_000, maxLocalHandOffs = 16, maxWaiters = 10_000 } = options;
  const { owner = {}, transactions, name = 'default' } = options;
  const ownerAt = owner === false ? () => undefined : ownerOf(owner.application);
  return { leaseMs, waitMs, maxLocalHandOffs, maxWaiters, drainMs, ownerAt, transactions, name };
}

/**
 * Reads the options of one call. `hasBody`: of `run`, which has more of them.
 *
 * @throws LockConfigError if an option is wrong.
 */
export function resolveLockRequest(
  options: RunOptions,
  defaults: Pick<ResolvedManagerOptions, 'leaseMs' | 'waitMs' | 'ownerAt'>,
  hasBody: boolean,
): LockRequest {
  if (typeof options !== 'object' || options === null)
    throw new LockConfigError(`options must be an object, not ${show(options)}`);
  checkOptions(options, hasBody ? RUN_OPTIONS : ACQUIRE_OPTIONS);
  const { leaseMs = defaults.leaseMs, waitMs = defaults.waitMs, backendTimeoutMs = 1_000 } = options;
  const { minHoldMs = 0, maxHoldMs = Infinity, mode = 'exclusive', signal, operation } = options;
  const { onLost = 'throw', reentrant = false, transaction = false } = options;
  if (minHoldMs > maxHoldMs) throw bad('minHoldMs', minHoldMs, `at most maxHoldMs, which is ${maxHoldMs}`);
  return {
    maxHolders: maxHoldersOf(mode),
    leaseMs: Math.max(leaseMs, minHoldMs),
    waitMs,
    backendTimeoutMs,
    minHoldMs,
    maxHoldMs,
    signal,
    operation,
    onLost,
    reentrant,
    transaction,
    hasBody,
    owner: defaults.ownerAt(operation),
  };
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
