import { ConfigurableModuleBuilder, type DynamicModule, type Provider } from '@nestjs/common';
import { provideOnce } from './interop/provide-once.util.js';
import type { LockModuleExtras, LockModuleOptions } from './lock-module-options.interface.js';
import { DEFAULT_MODULE_NAME, LOCK_MODULE_OPTIONS } from './lock.constants.js';
import { createLockProviders } from './lock.providers.js';
import { getLockServiceToken } from './lock.service.js';

/** The generated base class of LockModule, and the parameter types of `forRoot` and `forRootAsync`. */
export const { ConfigurableModuleClass, OPTIONS_TYPE, ASYNC_OPTIONS_TYPE } =
  new ConfigurableModuleBuilder<LockModuleOptions>({
    moduleName: 'Lock',
    optionsInjectionToken: LOCK_MODULE_OPTIONS,
    // Otherwise Nest 10 merges two modules whose options have the same JSON, even if their backends are different.
    alwaysTransient: true,
  })
    .setClassMethodName('forRoot')
    .setFactoryMethodName('createLockOptions')
    .setExtras<LockModuleExtras>({ name: DEFAULT_MODULE_NAME, isGlobal: true }, addLockService)
    .build();

/**
 * Adjusts the provider of the options, and returns other providers unchanged.
 *
 * A factory is made to run only once for each application, because a second call would create a second backend.
 *
 * A value becomes a factory, because Nest 10 identifies a dynamic module by serializing its values. Serialization
 * is slow for a backend, which contains a database client. Serialization also fails for a bigint, and Nest treats all
 * modules that it cannot serialize as the same module.
 */
function convertOptionsToFactory(provider: Provider): Provider {
  if (!('provide' in provider) || provider.provide !== LOCK_MODULE_OPTIONS) return provider;
  if ('useValue' in provider) return { provide: LOCK_MODULE_OPTIONS, useFactory: (): unknown => provider.useValue };
  return 'useFactory' in provider ? provideOnce(provider) : provider;
}

/** Adds the LockService with the given name to the module definition, and exports it. */
function addLockService(definition: DynamicModule, { name, isGlobal = true }: LockModuleExtras): DynamicModule {
  const token = getLockServiceToken(name);
  return {
    ...definition,
    global: isGlobal,
    providers: [
      ...(definition.providers ?? []).map(convertOptionsToFactory),
      ...createLockProviders(name ?? DEFAULT_MODULE_NAME),
    ],
    exports: [token],
  };
}
