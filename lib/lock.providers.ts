import { MemoryBackend } from './backends/memory/memory.backend.js';
import type { LockBackend } from './core/lock-backend.interface.js';
import type { LockManagerOptions } from './core/lock-options.interface.js';
import { LockConfigError } from './errors/lock-config.error.js';
import type { LockModuleOptions } from './lock-module-options.interface.js';

/**
 * Returns the options of the lock manager for the LockModule with this name.
 *
 * @throws LockConfigError if `backend` is missing and NODE_ENV is `production`.
 */
export function managerOptions(options: LockModuleOptions, name: string): LockManagerOptions {
  // A factory with a forgotten `return` must not select the defaults.
  requireOptions(options, 'LockModule');
  const { backend = defaultBackend(name), errorResponseFactory: _, ...rest } = options;
  return { ...rest, backend, name };
}

/** @throws LockConfigError if the factory of `forRootAsync` returned no options. */
export function requireOptions(options: unknown, module: string): void {
  if (typeof options === 'object' && options !== null) return;
  throw new LockConfigError(
    `The factory of ${module}.forRootAsync must return an options object, not ${options === null ? 'null' : typeof options}. Is a return missing?`,
  );
}

function defaultBackend(name: string): LockBackend {
  if (process.env.NODE_ENV !== 'production') return new MemoryBackend();
  throw new LockConfigError(
    `LockModule '${name}' needs a backend with NODE_ENV=production, because replicas exclude each other only if they share ` +
      "one. Set backend, for example to new RedisBackend({ url }) from 'nestjs-locked/redis'. If the application runs as " +
      "one process, set backend to new MemoryBackend() from 'nestjs-locked/memory'",
  );
}
