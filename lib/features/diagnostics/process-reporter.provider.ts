import type { FactoryProvider } from '@nestjs/common';
import { INTERNALS } from '../../core/api/internals.js';
import { getLockServiceToken, isMock, LockService } from '../../lock.service.js';
import { ProviderMap } from '../../utils/provider-map.js';
import { ProcessReporter } from './reports/process-reporter.js';

/** A service has one reporter, even if several applications share it, or Nest creates a provider again. */
const reporters = new ProviderMap<ProcessReporter>();

/**
 * Creates the provider that starts the reporter of a LockModule. It needs no lifecycle hook, because Nest calls none in
 * a lazy module.
 */
export function createReporterProvider(name: string | undefined): FactoryProvider<ProcessReporter | null> {
  return {
    provide: ProcessReporter,
    inject: [getLockServiceToken(name)],
    useFactory: (service: unknown) =>
      service instanceof LockService && !isMock(service) ? getReporter(service) : null,
  };
}

/** Returns the reporter of a lock service, and starts it at the first call. */
export function getReporter(service: LockService): ProcessReporter {
  const reporter = reporters.get(service) ?? new ProcessReporter(service[INTERNALS]).start();
  reporters.set(service, reporter);
  return reporter;
}
