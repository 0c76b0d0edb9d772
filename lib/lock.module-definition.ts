import { ConfigurableModuleBuilder, type DynamicModule, type Provider } from '@nestjs/common';
import { getLockServiceToken } from './invocation/get-lock-service-token.util.js';
import type { LockModuleExtras, LockModuleOptions } from './lock-module-options.interface.js';
import { DEFAULT_NAME, LOCK_MODULE_NAME, LOCK_MODULE_OPTIONS } from './lock.constants.js';
import { managerOptions } from './lock.providers.js';
import { LockService } from './lock.service.js';

/** The base class of LockModule, which Nest builds, and the types of its options. */
export const { ConfigurableModuleClass, OPTIONS_TYPE, ASYNC_OPTIONS_TYPE } =
  new ConfigurableModuleBuilder<LockModuleOptions>({
    moduleName: 'Lock',
    optionsInjectionToken: LOCK_MODULE_OPTIONS,
    // Nest 10 would merge two modules whose options look the same as JSON, although they have different backends.
    alwaysTransient: true,
  })
    .setClassMethodName('forRoot')
    .setFactoryMethodName('createLockOptions')
    .setExtras<LockModuleExtras>({ name: DEFAULT_NAME, isGlobal: true }, withLockService)
    .build();

/**
 * Provides the options with a factory. Nest 10 serializes the values of a dynamic module to identify it. That is slow for a
 * backend with its client, and fails for a bigint, after which Nest takes all such modules for one.
 */
function hideOptions(provider: Provider): Provider {
  if (!('useValue' in provider) || provider.provide !== LOCK_MODULE_OPTIONS) return provider;
  return { provide: LOCK_MODULE_OPTIONS, useFactory: (): unknown => provider.useValue };
}

function withLockService(definition: DynamicModule, { name, isGlobal = true }: LockModuleExtras): DynamicModule {
  const token = getLockServiceToken(name);
  return {
    ...definition,
    global: isGlobal,
    providers: [
      ...(definition.providers ?? []).map(hideOptions),
      { provide: LOCK_MODULE_NAME, useValue: name ?? DEFAULT_NAME },
      {
        provide: token,
        inject: [LOCK_MODULE_OPTIONS],
        useFactory: (options: LockModuleOptions) => new LockService(managerOptions(options, name ?? DEFAULT_NAME)),
      },
    ],
    exports: [token],
  };
}
