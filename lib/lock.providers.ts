import type { Provider } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { MemoryBackend } from './backends/memory/memory.backend.js';
import type { LockBackend } from './core/lock-backend.interface.js';
import type { LockManagerOptions } from './core/lock-options.interface.js';
import { getApplicationName } from './discovery/application-name.util.js';
import { LockConfigError } from './errors/lock-config.error.js';
import { getLockServiceToken } from './invocation/get-lock-service-token.util.js';
import type { LockModuleOptions } from './lock-module-options.interface.js';
import { LOCK_MODULE_NAME, LOCK_MODULE_OPTIONS } from './lock.constants.js';
import { LockService } from './lock.service.js';
import { provideOnce } from './provide-once.util.js';
import { JobScheduler } from './scheduling/job-scheduler.js';

/** Creates the providers of the LockModule with this name: the name itself, the LockService and JobScheduler. */
export function createLockProviders(name: string): Provider[] {
  return [
    { provide: LOCK_MODULE_NAME, useValue: name },
    provideOnce({
      provide: getLockServiceToken(name),
      inject: [LOCK_MODULE_OPTIONS],
      useFactory: (options: LockModuleOptions) => new LockService(createManagerOptions(options, name)),
    }),
    { provide: JobScheduler, inject: [ModulesContainer], useFactory: JobScheduler.of },
  ];
}

/**
 * Converts the options of a LockModule to the options of its lock manager.
 *
 * @throws LockConfigError if `backend` is missing and NODE_ENV is `production`.
 */
function createManagerOptions(options: LockModuleOptions, name: string): LockManagerOptions {
  // If an options factory lacks its `return` statement, fail instead of silently using the defaults.
  assertFactoryOptions(options, 'LockModule');
  const { backend = createDefaultBackend(name), errorResponseFactory: _, drainOnShutdown: __, ...rest } = options;
  return { ...rest, backend, name, owner: addApplicationName(rest.owner) };
}

/**
 * Adds the default name of the application. It takes precedence over `npm_package_name`, so that a replica has the same
 * name whether npm or node starts it. An invalid option is returned unchanged, so that the lock manager rejects it.
 */
function addApplicationName(owner: LockManagerOptions['owner'] = {}): LockManagerOptions['owner'] {
  if (typeof owner !== 'object' || owner === null || Array.isArray(owner) || owner.application !== undefined)
    return owner;
  return { ...owner, application: getApplicationName() };
}

/**
 * Checks the value that the options factory of a `forRootAsync` method returned.
 *
 * @throws LockConfigError if the value is not an object.
 */
export function assertFactoryOptions(options: unknown, moduleName: string): void {
  if (typeof options === 'object' && options !== null) return;
  throw new LockConfigError(
    `The factory of ${moduleName}.forRootAsync must return an options object, not ${options === null ? 'null' : typeof options}. Is a return missing?`,
  );
}

function createDefaultBackend(name: string): LockBackend {
  if (process.env.NODE_ENV !== 'production') return new MemoryBackend();
  throw new LockConfigError(
    `LockModule '${name}' needs a backend with NODE_ENV=production, because replicas exclude each other only if they share ` +
      "one. Set backend, for example to new RedisBackend({ url }) from 'nestjs-locked/redis'. If the application runs as " +
      "one process, set backend to new MemoryBackend() from 'nestjs-locked/memory'",
  );
}
