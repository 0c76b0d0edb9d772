import {
  ConfigurableModuleBuilder,
  Controller,
  type DynamicModule,
  Module,
  UseGuards,
  VERSION_NEUTRAL,
} from '@nestjs/common';
import { ModuleRef } from '@nestjs/core';
import { validateAsyncOptions } from '../../utils/validate-async-options.js';
import { assertOptionsObject, validateOptions } from '../../utils/validate-options.js';
import { ACCESS_CONFIG, AccessGuard, createAccessConfig } from './guards/access.guard.js';
import { HANDLER_NAMES, LockDashboardController } from './lock-dashboard.controller.js';
import { EXTRA_RULES, type LockDashboardExtras, type LockDashboardOptions } from './lock-dashboard.options.js';
import { LockDashboardService } from './lock-dashboard.service.js';

const { ConfigurableModuleClass, MODULE_OPTIONS_TOKEN, OPTIONS_TYPE, ASYNC_OPTIONS_TYPE } =
  // Without `alwaysTransient`, Nest 10 would merge two dashboards that differ only in their paths or guards.
  new ConfigurableModuleBuilder<LockDashboardOptions>({ moduleName: 'LockDashboard', alwaysTransient: true })
    .setClassMethodName('forRoot')
    .setExtras<LockDashboardExtras>({ path: '/locks', imports: [], decorators: undefined }, addDashboard)
    .build();

/** Adds the controller and the providers of the dashboard to the module definition. */
function addDashboard(
  definition: DynamicModule,
  { path, imports = [], decorators }: LockDashboardExtras,
): DynamicModule {
  return {
    ...definition,
    imports: [...(definition.imports ?? []), ...imports],
    controllers: [createController(path, decorators)],
    providers: [
      ...(definition.providers ?? []),
      {
        provide: ACCESS_CONFIG,
        inject: [MODULE_OPTIONS_TOKEN, ModuleRef],
        useFactory: (options: LockDashboardOptions, moduleRef: ModuleRef) =>
          createAccessConfig(options, decorators, moduleRef),
      },
      LockDashboardService,
    ],
  };
}

/** Creates a controller subclass for each dashboard, because Nest reads the path from the metadata of the class. */
function createController(
  path = '/locks',
  decorators: LockDashboardExtras['decorators'] = [],
): typeof LockDashboardController {
  const AtPath = class extends LockDashboardController {};
  Controller({ path, version: VERSION_NEUTRAL })(AtPath);
  UseGuards(AccessGuard)(AtPath);
  // A global guard may read the metadata of the class or that of the handler, so both get the decorators.
  for (const name of HANDLER_NAMES) {
    const descriptor = Reflect.decorate([...decorators], AtPath.prototype, name, copyHandler(name));
    Object.defineProperty(AtPath.prototype, name, descriptor);
  }
  for (const decorator of decorators) decorator(AtPath);
  return AtPath;
}

/** Copies a handler with its metadata, so that the decorators of one dashboard do not apply to another. */
function copyHandler(name: (typeof HANDLER_NAMES)[number]): PropertyDescriptor {
  const handler = LockDashboardController.prototype[name];
  function copy(this: LockDashboardController, ...args: unknown[]): unknown {
    return Reflect.apply(handler, this, args);
  }
  for (const key of Reflect.getMetadataKeys(handler))
    Reflect.defineMetadata(key, Reflect.getMetadata(key, handler), copy);
  return { value: Object.defineProperty(copy, 'name', { value: name }), writable: true, configurable: true };
}

/**
 * Adds the lock dashboard: a web page that shows what is wrong with the locks of the application, which process causes
 * each problem, and how to fix the problem. The page can also force-release the key of a holder that hangs. If a caller
 * in this process times out after a long wait or loses a lock, the module also writes the problems that it finds to the
 * log.
 *
 * @experimental A minor version may change the findings: their kinds, their severities and when they appear.
 */
@Module({})
export class LockDashboardModule extends ConfigurableModuleClass {
  /**
   * Registers the dashboard at `path`, which defaults to `/locks`.
   *
   * @throws LockConfigError immediately if `path` or `decorators` is invalid. Also thrown at startup if another option
   * is invalid, if no LockModule is imported, or if neither `guard` nor `insecure: true` is set.
   */
  static override forRoot(options: typeof OPTIONS_TYPE): DynamicModule {
    assertOptionsObject(options, 'LockDashboardModule');
    const { guard, path, imports, decorators } = options;
    validateOptions({ path, imports, decorators }, EXTRA_RULES, 'LockDashboardModule');
    if (typeof guard !== 'function') return super.forRoot(options);
    // Let Nest instantiate a guard class, so that the guard can be request-scoped and a test can override it. Nest runs
    // that guard separately, so the `guard` option is replaced with one that allows every request.
    const module = super.forRoot({ ...options, guard: { canActivate: () => true } });
    module.controllers?.forEach((controller) => UseGuards(guard)(controller));
    return module;
  }

  /**
   * Registers the dashboard with options that are known only at startup, such as a password from ConfigService. Set
   * `path` and `decorators` next to `useFactory`, not in the object that the factory returns.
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
   * @throws LockConfigError in the same cases as `forRoot`.
   */
  static override forRootAsync(options: typeof ASYNC_OPTIONS_TYPE): DynamicModule {
    validateAsyncOptions(options, EXTRA_RULES, 'LockDashboardModule');
    return super.forRootAsync(options);
  }
}
