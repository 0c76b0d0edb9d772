import { LockConfigError } from '../../errors/lock-config.error.js';
import { formatValue, quote } from '../../errors/messages.js';
import {
  createInvalidOptionError,
  isNumberInRange,
  type OptionRule,
  requireOption,
  validateOptions,
} from '../../utils/validate-options.js';
import { normalizeKeys, validateKey } from '../api/keys.js';
import type { LockKeys, RunOptions } from '../api/lock-options.interface.js';
import { DURATION_RULE, RUN_OPTION_RULES } from '../api/options.js';
import type {
  ExtendReservationOptions,
  ReservationCallOptions,
  ReservationRunOptions,
  ReservationTarget,
  ReservationTargets,
  ReserveOptions,
} from '../api/reservation.interface.js';
import { decodeHandle } from './reservation-handle.js';

export const MAX_OWNER_BYTES = 256;
const MAX_TTL_MS = 400 * 24 * 60 * 60 * 1_000;
/** The most keys of one call. Each of them needs requests of its own. */
const MAX_LIST_LENGTH = 100;

/** A validated ReservationTarget. Without a sequence, it matches any reservation of the owner. */
export interface ResolvedTarget {
  readonly key: string;
  readonly owner: string;
  readonly sequence?: bigint;
}

/** The validated input of `runWithReservation`. */
export interface ResolvedRun {
  readonly targets: readonly ResolvedTarget[];
  readonly otherKeys: readonly string[];
  readonly runOptions: RunOptions;
}

const TTL_RULE = requireOption([
  `more than 0 and at most ${MAX_TTL_MS} milliseconds (400 days)`,
  (value) => isNumberInRange(value, 0, MAX_TTL_MS) && value > 0,
]);
const KEYS_RULE: OptionRule = ['a key or a list of keys', (value) => typeof value === 'string' || Array.isArray(value)];
const OWNER_RULE: OptionRule = [`a well-formed string of 1 to ${MAX_OWNER_BYTES} bytes`, isOwner];

const { backendTimeoutMs, operation, leaseMs, maxHoldMs, signal, onLost, waitMs } = RUN_OPTION_RULES;
const OPTION_RULES = {
  reserve: { ttlMs: TTL_RULE, owner: OWNER_RULE, timeoutMs: DURATION_RULE, operation },
  extend: { ttlMs: TTL_RULE, timeoutMs: DURATION_RULE, operation },
  release: { timeoutMs: DURATION_RULE, operation },
  run: {
    leaseMs,
    maxHoldMs,
    backendTimeoutMs,
    signal,
    operation,
    onLost,
    waitMs,
    additionalKeys: KEYS_RULE,
  },
} satisfies {
  reserve: Record<keyof ReserveOptions, OptionRule>;
  extend: Record<keyof ExtendReservationOptions, OptionRule>;
  release: Record<keyof ReservationCallOptions, OptionRule>;
  run: Record<keyof ReservationRunOptions, OptionRule>;
};

/** @throws LockConfigError if an option of the call is unknown, invalid or missing. */
export function validateReservationOptions(call: keyof typeof OPTION_RULES, options: unknown): void {
  validateOptions<string>(options, OPTION_RULES[call]);
}

/** Returns whether a call has got a list, and not a single key or reservation. */
export function isList<T>(value: T | readonly T[]): value is readonly T[] {
  return Array.isArray(value);
}

/**
 * Returns the distinct keys of a call of `reserve`, in the order in which all calls take them.
 *
 * @throws LockConfigError if the list is empty or too long, or if a key is invalid.
 */
export function resolveKeys(keys: LockKeys): readonly string[] {
  if (isList(keys)) assertLength(keys);
  return normalizeKeys(keys);
}

/**
 * Validates the reservations of a call, and returns them in the given order.
 *
 * @throws LockConfigError if the list is empty or too long, has an invalid entry, or has two reservations of one key.
 */
export function resolveTargets(targets: ReservationTargets): readonly ResolvedTarget[] {
  if (!isList(targets)) return [resolveTarget(targets)];
  assertLength(targets);
  // `Array.from` also visits the holes of a sparse array.
  const resolved = Array.from(targets, resolveTarget);
  const conflict = resolved.find(({ key, owner, sequence }) =>
    resolved.some((other) => other.key === key && (other.owner !== owner || other.sequence !== sequence)),
  );
  if (conflict === undefined) return resolved;
  throw new LockConfigError(`the list names the reservation of ${quote(conflict.key)} in two ways`, conflict.key);
}

/** Returns the distinct targets, in the order of their keys. */
export function sortTargets(targets: readonly ResolvedTarget[]): readonly ResolvedTarget[] {
  const byKey = new Map(targets.map((target) => [target.key, target]));
  return [...byKey.values()].toSorted((a, b) => (a.key < b.key ? -1 : 1));
}

/**
 * Validates the input of `runWithReservation`. The other keys and the targets are sorted.
 *
 * @throws LockConfigError if something is invalid, or if a key is both reserved and among the other keys.
 */
export function resolveRun(targets: ReservationTargets, options: ReservationRunOptions): ResolvedRun {
  const sorted = sortTargets(resolveTargets(targets));
  validateReservationOptions('run', options);
  const { additionalKeys = [], waitMs: resolvedWaitMs = 0, ...others } = options;
  const otherKeys = isList(additionalKeys) && additionalKeys.length === 0 ? [] : resolveKeys(additionalKeys);
  const { key } = sorted.find((target) => otherKeys.includes(target.key)) ?? {};
  if (key !== undefined)
    throw new LockConfigError(`${quote(key)} is both reserved and in additionalKeys. Remove it from that option.`, key);
  return { targets: sorted, otherKeys, runOptions: { ...others, waitMs: resolvedWaitMs } };
}

function assertLength({ length }: readonly unknown[]): void {
  if (length >= 1 && length <= MAX_LIST_LENGTH) return;
  throw new LockConfigError(`a list must have from 1 to ${MAX_LIST_LENGTH} keys or reservations, not ${length}`);
}

function resolveTarget(target: ReservationTarget): ResolvedTarget {
  if (typeof target === 'string') return resolveHandle(target);
  if (typeof target !== 'object' || target === null) {
    throw createInvalidOptionError('the reservation', target, 'a handle or { key, owner }');
  }
  const { handle, key, owner }: { handle?: unknown; key?: unknown; owner?: unknown } = target;
  return handle === undefined ? resolveKeyAndOwner(key, owner) : resolveHandle(handle);
}

function resolveHandle(handle: unknown): ResolvedTarget {
  const identity = typeof handle === 'string' ? decodeHandle(handle) : undefined;
  if (identity === undefined) {
    throw new LockConfigError(
      `${formatValue(handle)} is not the handle of a reservation, or it is damaged. Pass reservation.handle ` +
        'unchanged, or pass { key, owner }.',
    );
  }
  return { ...resolveKeyAndOwner(identity.key, identity.owner), sequence: identity.sequence };
}

function resolveKeyAndOwner(key: unknown, owner: unknown): ResolvedTarget {
  const validKey = validateKey(key);
  if (!isOwner(owner)) throw createInvalidOptionError('owner', owner, OWNER_RULE[0]);
  return { key: validKey, owner };
}

function isOwner(value: unknown): value is string {
  return (
    typeof value === 'string' && value !== '' && Buffer.byteLength(value) <= MAX_OWNER_BYTES && value.isWellFormed()
  );
}
