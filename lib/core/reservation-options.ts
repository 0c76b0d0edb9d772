import { LockConfigError } from '../errors/lock-config.error.js';
import { formatValue } from '../errors/messages.js';
import { validateKey } from './keys.js';
import { RUN_OPTION_RULES } from './options.js';
import { decodeHandle } from './reservation-handle.js';
import type {
  ExtendReservationOptions,
  ReservationCallOptions,
  ReservationRunOptions,
  ReservationTarget,
  ReserveOptions,
} from './reservation.interface.js';
import {
  createInvalidOptionError,
  isNumberInRange,
  type OptionRule,
  requireOption,
  validateOptions,
} from './utils/validate-options.js';

export const MAX_OWNER_BYTES = 256;
export const MAX_TTL_MS = 400 * 24 * 60 * 60 * 1_000;

/** A validated ReservationTarget. Without a sequence, it matches any reservation of the owner. */
export interface ResolvedTarget {
  readonly key: string;
  readonly owner: string;
  readonly sequence?: bigint;
}

const TTL_RULE = requireOption([
  `more than 0 and at most ${MAX_TTL_MS} milliseconds (400 days)`,
  (value) => isNumberInRange(value, 0, MAX_TTL_MS) && value > 0,
]);
const OWNER_RULE: OptionRule = [`a well-formed string of 1 to ${MAX_OWNER_BYTES} bytes`, isOwner];

const { backendTimeoutMs, operation, leaseMs, maxHoldMs, signal, onLost, transaction } = RUN_OPTION_RULES;
const OPTION_RULES = {
  reserve: { ttlMs: TTL_RULE, owner: OWNER_RULE, backendTimeoutMs, operation },
  extend: { ttlMs: TTL_RULE, backendTimeoutMs, operation },
  release: { backendTimeoutMs, operation },
  run: { leaseMs, maxHoldMs, backendTimeoutMs, signal, operation, onLost, transaction },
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

/** @throws LockConfigError if the handle is damaged, or if the key or the owner is invalid. */
export function resolveTarget(target: ReservationTarget): ResolvedTarget {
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
