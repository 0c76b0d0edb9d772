import { LockConfigError } from '../errors/lock-config.error.js';
import { quote, show } from '../errors/messages.js';
import type { LockKeys } from './lock-options.interface.js';

export const MAX_KEY_BYTES = 1024;

/** Checks the keys of one call and returns each once. They are sorted, so that two calls never wait for each other. */
export function normalizeKeys(keys: LockKeys): readonly string[] {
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
