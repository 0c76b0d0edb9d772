import { type ArgumentsHost, Catch, type ExceptionFilter } from '@nestjs/common';
import type { LockError } from '../errors/lock.error.js';
import { matchesError } from '../interop/nest-core.adapter.js';
import { AnyLockError, LockErrorFilter } from './lock-error.filter.js';

/**
 * The global filter that Nest tries first. It passes a lock error to the filter that Nest would otherwise choose, with
 * one exception: over HTTP, LockErrorFilter comes before the catch-all filters, which would respond with 500.
 */
@Catch(AnyLockError)
export class LockErrorDispatchFilter implements ExceptionFilter {
  /** @param filters The other global filters. Nest tries the last one first. */
  constructor(private readonly filters: readonly ExceptionFilter[]) {}

  catch(error: LockError, host: ArgumentsHost): unknown {
    const matching = this.filters.filter((filter) => matchesError(filter, error));
    const filter = host.getType() === 'http' ? selectHttpFilter(matching) : matching.at(-1);
    return filter?.catch(error, host);
  }
}

function selectHttpFilter(matching: readonly ExceptionFilter[]): ExceptionFilter | undefined {
  const first = matching.at(-1);
  if (first === undefined || !(first instanceof LockErrorFilter || isCatchAll(first))) return first;
  const lockFilters = matching.filter((filter) => filter instanceof LockErrorFilter);
  // The application's subclass replaces the filter of LockModule, even if an earlier module provides it.
  const subclass = lockFilters.findLast((filter) => Object.getPrototypeOf(filter) !== LockErrorFilter.prototype);
  return subclass ?? lockFilters.at(-1) ?? first;
}

function isCatchAll(filter: ExceptionFilter): boolean {
  return matchesError(filter, new Error());
}
