import { LockConfigError } from '../errors/lock-config.error.js';
import { DEFAULT_NAME } from '../lock.constants.js';
import { LockService } from '../lock.service.js';

/**
 * Returns the injection token of a LockService, for example for `overrideProvider` in a test. Without a name, it is
 * the class LockService. Otherwise it belongs to `LockModule.forRoot({ name })`.
 *
 * @throws LockConfigError if the name is not a string or is empty.
 */
export function getLockServiceToken(name: string = DEFAULT_NAME): typeof LockService | string {
  if (typeof name !== 'string' || name === '') {
    const found = name === '' ? "''" : typeof name;
    throw new LockConfigError(`The name of a LockModule must be a string that is not empty, not ${found}`);
  }
  return name === DEFAULT_NAME ? LockService : `LockService:${name}`;
}
