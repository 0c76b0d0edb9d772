import type { LockBackend } from './core/lock-backend.interface.js';
import type { LockManagerOptions } from './core/lock-options.interface.js';
import type { LockErrorResponseFactory } from './filters/lock-error-response.interface.js';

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
  readonly errorResponseFactory?: LockErrorResponseFactory | undefined;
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
