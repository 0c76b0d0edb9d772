import { LockConfigError } from '../../errors/lock-config.error.js';
import { quote, formatValue } from '../../errors/messages.js';
import type { LockKeys } from './lock-options.interface.js';

export const MAX_KEY_BYTES = 1024;

/**
 * The start of the keys that the library uses for itself, such as the keys of a job's ticks. The public methods of a
 * lock manager refuse these keys, and `LockManager.list` leaves them out.
 */
export const INTERNAL_KEY_PREFIX = 'nestjs-locked:';

/** The start of the key of a job's tick. Each tick has another key. */
export const TICK_KEY_PREFIX = `${INTERNAL_KEY_PREFIX}tick:`;

/**
 * Validates the keys of one call, removes duplicates and sorts them. All calls acquire their keys in this order, which
 * prevents deadlocks between them.
 *
 * @throws LockConfigError if the list is empty or a key is invalid.
 */
export function normalizeKeys(keys: LockKeys): readonly string[] {
  if (!Array.isArray(keys)) return [validateKey(keys)];
  if (keys.length === 0) throw new LockConfigError('keys must not be an empty list. Give at least one key.');
  if (keys.length === 1) return [validateKey(keys[0])];
  // `Array.from` also visits the holes of a sparse array, which `map` would skip.
  return [...new Set(Array.from(keys, validateKey))].toSorted();
}

/** @throws LockConfigError if the key is invalid. */
export function validateKey(key: unknown): string {
  if (typeof key !== 'string') throw new LockConfigError(`key must be a string, not ${formatValue(key)}`);
  if (key === '')
    throw new LockConfigError('key must not be an empty string, because all callers would share one lock', key);
  // Each UTF-16 code unit takes 1 to 3 bytes in UTF-8, so most keys can be checked without counting their bytes.
  if (key.length > MAX_KEY_BYTES || (key.length * 3 > MAX_KEY_BYTES && Buffer.byteLength(key) > MAX_KEY_BYTES)) {
    throw new LockConfigError(
      `key ${quote(key)} is longer than ${MAX_KEY_BYTES} bytes. Use a hash of its long part.`,
      key,
    );
  }
  // UTF-8 encodes all lone surrogates as the same bytes, so two different keys would share one lock.
  if (!key.isWellFormed())
    throw new LockConfigError(`key ${quote(key)} is not well-formed Unicode: it has a lone surrogate`, key);
  if (key.startsWith(INTERNAL_KEY_PREFIX)) {
    throw new LockConfigError(
      `key ${quote(key)} starts with ${quote(INTERNAL_KEY_PREFIX)}, which is reserved. Use another prefix.`,
      key,
    );
  }
  return key;
}
