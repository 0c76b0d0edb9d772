import { type DynamicModule, Global, Inject, Module } from '@nestjs/common';
import { APP_FILTER, ModulesContainer } from '@nestjs/core';
import { LockValidationService } from './discovery/lock-validation.service.js';
import { ScheduleVersionCheck } from './discovery/schedule-version.check.js';
import { LockErrorFilter } from './filters/lock-error.filter.js';
import { ASYNC_OPTIONS_TYPE, ConfigurableModuleClass, OPTIONS_TYPE } from './lock.module-definition.js';
import { LockCloseService } from './shutdown/lock-close.service.js';
import { LockDrainService } from './shutdown/lock-drain.service.js';

/**
 * Drains the locks at shutdown. This module is global because Nest calls the shutdown hooks of global modules last, and
 * the hooks of the other modules may still need locks.
 *
 * LockCloseService belongs to the non-global LockCoreModule instead, because that service must close the lock services
 * before a global module closes a connection that a backend uses.
 *
 * ScheduleVersionCheck is in this module because it must run after `@nestjs/schedule` has registered its jobs. On
 * Nest 10, the constructor of LockCoreModule makes this module the last one whose startup hooks are called.
 */
@Global()
@Module({ providers: [LockDrainService, ScheduleVersionCheck] })
class LockDrainModule {}

/** Holds the providers that exist once per application, even if the application imports several LockModules. */
@Module({
  imports: [LockDrainModule],
  providers: [LockValidationService, LockCloseService, { provide: APP_FILTER, useClass: LockErrorFilter }],
})
class LockCoreModule {
  /**
   * Corrects the order of the shutdown hooks on Nest 10. That version calls them in startup order, from the module with
   * the greatest `distance` to the one with the smallest, and does not treat global modules specially. Without the
   * correction, the locks would be drained while hooks of the application still need them. The lock services might also
   * be closed later than the connections that their backends use.
   */
  constructor(@Inject(ModulesContainer) modules: ModulesContainer) {
    const allModules = [...modules.values()];
    const [drainModule, coreModule] = [LockDrainModule, LockCoreModule].map((type) =>
      allModules.find(({ metatype }) => metatype === type),
    );
    // Nest 11 and later need no correction. They give a global module a greater distance than any import chain has.
    if (drainModule === undefined || coreModule === undefined || drainModule.distance > allModules.length) return;
    drainModule.distance = -1;
    coreModule.distance = Number.MAX_VALUE;
  }
}

/**
 * Provides the locks for `@Locked`, `LockInterceptor` and `LockService`. Import it once, in the root module. Each
 * additional LockModule needs a `name`.
 *
 * At startup, the module validates all locked methods. It throws a single LockConfigError that lists every invalid key
 * or option, every missing LockModule, and every instance that Nest did not create.
 *
 * It also registers LockErrorFilter, which converts lock errors to responses: 423 if another caller holds the lock, and
 * 503 if the backend does not respond.
 */
@Module({ imports: [LockCoreModule] })
export class LockModule extends ConfigurableModuleClass {
  /**
   * Configures the locks. Set `backend` to a server that all replicas share. Without a backend, the locks are kept in
   * the memory of this process, and the application does not start if NODE_ENV is `production`.
   *
   * ```ts
   * LockModule.forRoot({ backend: new RedisBackend({ url: 'redis://localhost:6379' }), waitMs: 5_000 })
   * ```
   *
   * @throws LockConfigError if an option is invalid. `name` is checked immediately, all other options at startup.
   */
  static override forRoot(options: typeof OPTIONS_TYPE = {}): DynamicModule {
    return super.forRoot(options);
  }

  /**
   * Configures the locks with options that are known only at startup, such as a URL from ConfigService. The options
   * come from `useFactory`, or from a LockOptionsFactory in `useClass` or `useExisting`. Pass `name` and `isGlobal`
   * next to the factory, not in its result.
   *
   * ```ts
   * LockModule.forRootAsync({
   *   inject: [ConfigService],
   *   useFactory: (config: ConfigService) => ({ backend: new RedisBackend({ url: config.getOrThrow('REDIS_URL') }) }),
   * })
   * ```
   *
   * @throws LockConfigError if an option is invalid. `name` is checked immediately, all other options at startup.
   */
  static override forRootAsync(options: typeof ASYNC_OPTIONS_TYPE): DynamicModule {
    return super.forRootAsync(options);
  }
}
