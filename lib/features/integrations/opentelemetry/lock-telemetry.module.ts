import { type DynamicModule, Module, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { INTERNALS } from '../../../core/api/internals.js';
import { getLockServices } from '../../../discovery/get-lock-modules.util.js';
import { type LockTelemetryOptions, observeLocks } from './observe-locks.js';
import { observeContendedHolds } from './observe-metrics.js';

/**
 * Starts observing locks, and returns a provider whose lifecycle hooks end the observation when the application has
 * shut down.
 */
function createLifecycleHooks(
  options: LockTelemetryOptions,
  modules: ModulesContainer,
): OnModuleInit & OnApplicationShutdown {
  const stopCallbacks = [observeLocks(options)];
  return {
    onModuleInit: () => stopCallbacks.push(observeContendedHolds(getLockServices(modules))),
    // The lock services are closed in a later hook, so this one must not wait for them.
    onApplicationShutdown() {
      const closed = getLockServices(modules).map((service) => service[INTERNALS].waitUntilClosed());
      void Promise.all(closed).then(() => stopCallbacks.forEach((stop) => stop()));
    },
  };
}

/**
 * Reports metrics and traces of all locks to OpenTelemetry: how long callers wait, how long locks are held, and which
 * locks are lost. Import this module once, next to LockModule, and start the OpenTelemetry SDK before you create the
 * application:
 *
 * ```ts
 * imports: [LockModule.forRoot({ backend }), LockTelemetryModule.forRoot()]
 * ```
 *
 * Keys are not reported, because their number is unbounded. Instead, a lock has the attributes `lock.service` (the name
 * of the LockModule), `lock.system` (such as `redis`) and `lock.operation` (the locked method, such as `Orders.ship`).
 * The option `keyTemplate` adds `lock.key.template`.
 */
@Module({})
export class LockTelemetryModule {
  /**
   * Observes the locks of all LockModules and of all other lock managers in this process.
   *
   * @throws LockConfigError at startup if `keyTemplate` is not a function, or if locks are already observed with a
   * different `keyTemplate`.
   */
  static forRoot(options: LockTelemetryOptions = {}): DynamicModule {
    const useFactory = (modules: ModulesContainer) => createLifecycleHooks(options, modules);
    return {
      module: LockTelemetryModule,
      // Nest shuts global modules down last, so the locks that end during the shutdown are counted.
      global: true,
      providers: [{ provide: 'LOCK_OBSERVATION', inject: [ModulesContainer], useFactory }],
    };
  }
}
