import { type DynamicModule, Global, Inject, Module } from '@nestjs/common';
import { APP_FILTER, ModulesContainer } from '@nestjs/core';
import { LockStartupCheck } from './discovery/lock-validation.service.js';
import { ScheduleVersionCheck } from './discovery/schedule-version.check.js';
import { LockErrorFilter } from './filters/lock-error.filter.js';
import { ASYNC_OPTIONS_TYPE, ConfigurableModuleClass, OPTIONS_TYPE } from './lock.module-definition.js';
import { LockClosing, LockDraining } from './shutdown/lock-shutdown.service.js';

/**
 * Global, because Nest calls the shutdown hooks of global modules after those of all others. Their code may still need
 * locks. The locks are closed sooner, by LockApplicationModule, because a global module may provide their connections.
 */
@Global()
@Module({ providers: [LockDraining, ScheduleVersionCheck] })
class LockDrainingModule {}

/** Providers that an application has once, even if it imports several LockModules. */
@Module({
  imports: [LockDrainingModule],
  providers: [LockStartupCheck, LockClosing, { provide: APP_FILTER, useClass: LockErrorFilter }],
})
class LockApplicationModule {
  /**
   * Sets the order of the shutdown hooks on Nest 10. That version calls them in the order of the start, from the greatest
   * `distance` to the smallest, and has no rule for global modules. The locks would drain before the hooks of the
   * application that need them, and might close after their connections.
   */
  constructor(@Inject(ModulesContainer) modules: ModulesContainer) {
    const all = [...modules.values()];
    const [draining, closing] = [LockDrainingModule, LockApplicationModule].map((type) =>
      all.find(({ metatype }) => metatype === type),
    );
    // Since Nest 11, a global module has a greater distance than any chain of imports.
    if (draining === undefined || closing === undefined || draining.distance > all.length) return;
    draining.distance = -1;
    closing.distance = Number.MAX_VALUE;
  }
}

/**
 * Provides the locks of `@Locked`, `LockInterceptor` and `LockService`. Import it once, in the root module. Each
 * further LockModule needs a `name`.
 *
 * At start-up it checks all locked methods. One LockConfigError lists every wrong key or option, every missing
 * LockModule, and every instance that Nest did not create.
 *
 * It also registers LockErrorFilter, which turns lock errors into responses: 423 if another caller holds the lock, 503
 * if the server with the locks does not answer.
 */
@Module({ imports: [LockApplicationModule] })
export class LockModule extends ConfigurableModuleClass {
  /**
   * Configures the locks. Set `backend` to a server that all replicas share. Without it, the locks are kept in the
   * memory of this process, and the application does not start if NODE_ENV is `production`.
   *
   * ```ts
   * LockModule.forRoot({ backend: new RedisBackend({ url: 'redis://localhost:6379' }), waitMs: 5_000 })
   * ```
   *
   * @throws LockConfigError if an option is wrong: at once for `name`, at start-up for the others.
   */
  static override forRoot(options: typeof OPTIONS_TYPE = {}): DynamicModule {
    return super.forRoot(options);
  }

  /**
   * Configures the locks with options that are known only at start-up, such as a URL from ConfigService. The options
   * come from `useFactory`, or from a LockOptionsFactory in `useClass` or `useExisting`. `name` and `isGlobal` stand
   * next to the factory.
   *
   * ```ts
   * LockModule.forRootAsync({
   *   inject: [ConfigService],
   *   useFactory: (config: ConfigService) => ({ backend: new RedisBackend({ url: config.getOrThrow('REDIS_URL') }) }),
   * })
   * ```
   *
   * @throws LockConfigError if an option is wrong: at once for `name`, at start-up for the others.
   */
  static override forRootAsync(options: typeof ASYNC_OPTIONS_TYPE): DynamicModule {
    return super.forRootAsync(options);
  }
}
