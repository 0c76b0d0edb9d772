import { Inject } from '@nestjs/common';
import { getLockServiceToken } from '../lock.service.js';

/**
 * Injects the LockService of the LockModule with this name, for applications that have several LockModules:
 *
 * ```ts
 * constructor(@InjectLockService('reports') private readonly locks: LockService) {}
 * ```
 *
 * @param name The `name` option of the LockModule. Default: the LockModule without a name.
 * @throws LockConfigError if the name is not a string or is empty.
 */
export function InjectLockService(name?: string): ParameterDecorator & PropertyDecorator {
  return Inject(getLockServiceToken(name));
}
