import type { ModulesContainer } from '@nestjs/core';
import { isRequestScoped } from '../interop/nest-core.adapter.js';
import type { LockModuleOptions } from '../lock-module-options.interface.js';
import { LOCK_MODULE_NAME, LOCK_MODULE_OPTIONS } from '../lock.constants.js';
import { getLockServiceToken, isMock, LockService } from '../lock.service.js';

/** A LockModule that an application has imported. */
export interface ImportedLockModule {
  readonly name: string;
  /** The options of the module. The object is empty if the module is request-scoped. */
  readonly options: Partial<LockModuleOptions>;
  /** What Nest injects as the lock service. It may be a mock. */
  readonly injected: LockService | undefined;
  /** The lock service, unless it is a mock. */
  readonly service: LockService | undefined;
  readonly isRequestScoped: boolean;
}

/** Returns the LockModules of an application. Call it after Nest has created the providers. */
export function getLockModules(modules: ModulesContainer): ImportedLockModule[] {
  const imported: ImportedLockModule[] = [];
  for (const { providers } of modules.values()) {
    const name: unknown = providers.get(LOCK_MODULE_NAME)?.instance;
    if (typeof name !== 'string') continue;
    const optionsProvider = providers.get(LOCK_MODULE_OPTIONS);
    const injected = (providers.get(getLockServiceToken(name))?.instance ?? undefined) as LockService | undefined;
    imported.push({
      name,
      options: (optionsProvider?.instance as LockModuleOptions | undefined) ?? {},
      injected,
      service: injected instanceof LockService && !isMock(injected) ? injected : undefined,
      isRequestScoped: optionsProvider !== undefined && isRequestScoped(optionsProvider),
    });
  }
  return imported;
}

/** Returns the lock services of the LockModules of an application. */
export function getLockServices(modules: ModulesContainer): LockService[] {
  return getLockModules(modules).flatMap(({ service }) => service ?? []);
}
