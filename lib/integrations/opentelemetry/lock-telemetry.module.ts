import { type DynamicModule, Module, type OnApplicationShutdown, type OnModuleInit } from '@nestjs/common';
import { ModulesContainer } from '@nestjs/core';
import { lockServicesOf } from '../../discovery/lock-modules.util.js';
import { observeContendedHolds } from './metrics.js';
import { type LockTelemetryOptions, observeLocks } from './instrumentation.js';

/** Observes locks from the creation of the application until it has shut down. */
function observation(options: LockTelemetryOptions, modules: ModulesContainer): OnModuleInit & OnApplicationShutdown {
  const stops = [observeLocks(options)];
  return {
    onModuleInit: () => stops.push(observeContendedHolds(lockServicesOf(modules))),
    onApplicationShutdown: () => stops.forEach((stop) => stop()),
  };
}

/**
 * Reports metrics and traces of all locks to OpenTelemetry: how long callers wait, how long locks are held, and which
 * are lost. Import it once, beside LockModule, and start the OpenTelemetry SDK before the application is created:
 *
 * ```ts
 * imports: [LockModule.forRoot({ backend }), LockTelemetryModule.forRoot()]
 * ```
 *
 * Keys are not reported, because there may be any number of them. Locks are told apart by `lock.service` (the name of
 * the LockModule), `lock.system` (such as `redis`) and `lock.operation` (the locked method, such as `Orders.ship`). The
 * option `keyTemplate` adds `lock.key.template`.
 */
@Module({})
export class LockTelemetryModule {
  /**
   * Observes the locks of all LockModules, and those of every other lock manager of this process.
   *
   * @throws LockConfigError, at start-up, if `keyTemplate` is not a function, or if locks are already observed with
   * another one.
   */
  static forRoot(options: LockTelemetryOptions = {}): DynamicModule {
    const useFactory = (modules: ModulesContainer) => observation(options, modules);
    return {
      module: LockTelemetryModule,
      // Nest shuts global modules down last, so the locks that end during the shutdown are counted.
      global: true,
      providers: [{ provide: 'LOCK_OBSERVATION', inject: [ModulesContainer], useFactory }],
    };
  }
}
