import {
  ConfigurableModuleBuilder,
  Controller,
  type DynamicModule,
  Module,
  UseGuards,
  VERSION_NEUTRAL,
} from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import { LockConfigError } from '../errors/lock-config.error.js';
import type { LockDashboardExtras, LockDashboardOptions } from './lock-dashboard.options.js';
import { Polling } from './lock-dashboard.service.js';
import { LockDashboardController } from './lock-dashboard.controller.js';
import { ACCESS, AccessGuard, readAccess } from './guards/access.guard.js';

const { ConfigurableModuleClass, MODULE_OPTIONS_TOKEN, OPTIONS_TYPE, ASYNC_OPTIONS_TYPE } =
  // Without `alwaysTransient`, Nest 10 would merge two pages that differ only in their paths or guards.
  new ConfigurableModuleBuilder<LockDashboardOptions>({ moduleName: 'LockDashboard', alwaysTransient: true })
    .setClassMethodName('forRoot')
    .setExtras<LockDashboardExtras>({ path: '/locks', imports: [] }, withPage)
    .build();

function withPage(definition: DynamicModule, { path, imports = [] }: LockDashboardExtras): DynamicModule {
  return {
    ...definition,
    imports: [...(definition.imports ?? []), ...imports],
    controllers: [controllerAt(path)],
    providers: [
      ...(definition.providers ?? []),
      { provide: ACCESS, inject: [MODULE_OPTIONS_TOKEN, ModuleRef], useFactory: readAccess },
      Polling,
    ],
  };
}

/** Makes a class for each page, because Nest reads the path from the class. */
function controllerAt(path = '/locks'): typeof LockDashboardController {
  // Nest would put the page at the root of the application.
  if (typeof path !== 'string') {
    throw new LockConfigError(`LockDashboardModule: path must be a string such as '/locks', not ${typeof path}`);
  }
  const AtPath = class extends LockDashboardController {};
  Controller({ path, version: VERSION_NEUTRAL })(AtPath);
  UseGuards(AccessGuard)(AtPath);
  return AtPath;
}

/**
 * Adds the lock dashboard: a web page that says what is wrong with the locks of the application, which process causes it,
 * and what to do. It can also free the key of a holder that hangs. If callers of this process suffer, the log says the same.
 */
@Module({})
export class LockDashboardModule extends ConfigurableModuleClass {
  /**
   * Adds the page at `path`, by default `/locks`.
   *
   * @throws LockConfigError at once if `path` is wrong. At start-up, if another option is wrong, if no LockModule is
   * imported, or if NODE_ENV is `production` and neither `guard` nor `insecure: true` is set.
   */
  static override forRoot(options: typeof OPTIONS_TYPE = {}): DynamicModule {
    const { guard } = options;
    if (typeof guard !== 'function') return super.forRoot(options);
    // Nest creates the guard, so that it may be request-scoped, and a test can override it.
    const module = super.forRoot({ ...options, guard: { canActivate: () => true } });
    module.controllers?.forEach((page) => UseGuards(guard)(page));
    return module;
  }

  /**
   * Adds the page with options that are known only at start-up, such as a password from ConfigService. `path` stands
   * next to the factory.
   *
   * ```ts
   * LockDashboardModule.forRootAsync({
   *   inject: [ConfigService],
   *   useFactory: (config: ConfigService) => ({
   *     guard: basicAuth({ user: 'ops', password: config.getOrThrow('LOCKS_PASSWORD') }),
   *   }),
   * })
   * ```
   *
   * @throws LockConfigError as `forRoot` does.
   */
  static override forRootAsync(options: typeof ASYNC_OPTIONS_TYPE): DynamicModule {
    return super.forRootAsync(options);
  }
}
