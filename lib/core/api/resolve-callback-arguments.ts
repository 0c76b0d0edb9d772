import { LockConfigError } from '../../errors/lock-config.error.js';
import type { Body } from './lock.interface.js';

/**
 * Returns the options and the callback of a method that takes `(key, callback)` or `(key, options, callback)`.
 *
 * @throws LockConfigError if the callback is missing, or if options follow it, because they would be ignored.
 */
export function resolveCallbackArguments<Options extends object, T>(
  method: string,
  optionsOrBody: Options | Body<T> | undefined,
  body: Body<T> | undefined,
): { readonly options?: Options | undefined; readonly body: Body<T> } {
  if (typeof optionsOrBody === 'function') {
    if (body !== undefined) throw createOptionsOrderError(method);
    return { body: optionsOrBody };
  }
  if (typeof body !== 'function') throw new LockConfigError(`${method}(): the callback must be a function`);
  return { options: optionsOrBody, body };
}

export function createOptionsOrderError(method: string): LockConfigError {
  return new LockConfigError(`${method}(): the options must come before the callback. Swap the last two arguments.`);
}
