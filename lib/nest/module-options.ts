import type { LockBackend } from '../core/backend.js';
import { LockConfigError } from '../core/errors.js';
import type { LockManagerOptions } from '../core/options.js';
import { MemoryBackend } from '../memory/backend.js';
import type { LockErrorAnswering } from './error-responses.js';

/** Options of `LockModule.forRoot` and of the factory of `forRootAsync`. All durations are in milliseconds. */
export interface LockModuleOptions extends Omit<LockManagerOptions, 'backend' | 'name'> {
  /**
   * Where the locks are stored, such as `new RedisBackend({ url })`. Replicas exclude each other only if they use the
   * same server. Default: `new MemoryBackend()`, which locks only within this process. If NODE_ENV is `production`, there
   * is no default, and an application without a backend does not start.
   */
  readonly backend?: LockBackend | undefined;
  /**
   * Changes the response that clients get for a lock error, over HTTP and all other transports. The function gets the
   * error and the usual response. It returns another response, or undefined to send the usual one. Set it in one
   * LockModule only, because it applies to the whole application. Default: the responses that LockErrorFilter lists.
   */
  readonly answerError?: LockErrorAnswering | undefined;
}

/** Options next to the factory of `LockModule.forRootAsync`, because Nest needs them before the factory runs. */
export interface LockModuleExtras {
  /**
   * Name of this LockModule, if there are several. Select it with `@InjectLockService(name)`, and with the option
   * `service` of `@Locked` and `LockInterceptor`. Default: `'default'`.
   */
  readonly name?: string | undefined;
  /** Whether all modules can use the locks without importing LockModule. Default: true. */
  readonly isGlobal?: boolean | undefined;
}

/** A class that creates the options of LockModule, for `useClass` or `useExisting` of `LockModule.forRootAsync`. */
export interface LockOptionsFactory {
  /** Returns the options, or a promise of them. Called once, at start-up. */
  createLockOptions(): LockModuleOptions | Promise<LockModuleOptions>;
}

/**
 * Returns the options of the lock manager for the LockModule with this name.
 *
 * @throws LockConfigError if `backend` is missing and NODE_ENV is `production`.
 */
export function managerOptions(options: LockModuleOptions, name: string): LockManagerOptions {
  // A factory with a forgotten `return` must not select the defaults.
  requireOptions(options, 'LockModule');
  const { backend = defaultBackend(name), answerError: _, ...rest } = options;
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
