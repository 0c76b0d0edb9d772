import type { Attributes } from '@opentelemetry/api';
import { INTERNAL_KEY_PREFIX } from '../../../core/api/keys.js';
import type { EventOrigin } from '../../../core/api/lock-event.interface.js';
import type { LockTrace } from '../../../core/runtime/tracing.js';
import { isLockError } from '../../../errors/is-lock-error.js';
import { isSkippingJob } from '../../jobs/records/job-operations.js';

/** The name of the meter and the tracer, and the base name of the diagnostics channels that the core publishes to. */
export const INSTRUMENTATION_NAME = 'nestjs-locked';

/** Returns the OpenTelemetry attributes for a lock event or a lock trace. */
export type AttributeFactory = (
  origin: EventOrigin & { readonly operation?: string | undefined },
  keys: readonly string[],
) => Attributes;

/**
 * Creates the function that builds the attributes of metrics and spans.
 *
 * @param keyTemplate Maps a key to its template, such as `'order:42'` to `'order:{id}'`. If it throws, the attribute
 * `lock.key.template` is omitted.
 */
export function createAttributeFactory(
  keyTemplate: (key: string) => string | undefined = () => undefined,
): AttributeFactory {
  const getTemplate = (keys: readonly string[]): string | undefined => {
    try {
      // Each tick and each probe has a new key, in a form that the function of the application cannot know.
      const templates = new Set(
        keys
          .filter((key) => !isInternalKey(key))
          .map(keyTemplate)
          .filter((template) => template !== undefined),
      );
      return templates.size === 0 ? undefined : [...templates].toSorted().join(' + ');
    } catch {
      return undefined;
    }
  };
  return ({ service, backend, operation }, keys) => {
    const template = getTemplate(keys);
    return {
      'lock.system': backend,
      'lock.service': service,
      ...(operation !== undefined && { 'lock.operation': operation }),
      ...(template !== undefined && { 'lock.key.template': template }),
    };
  };
}

/**
 * Returns the value of the attribute `error.type` for a failed acquisition. The error message is never used, because it
 * contains keys and server names.
 */
export function getErrorType({ error, keys, operation, waitMs }: LockTrace): string {
  // An error that is not a lock error is the abort reason of the caller's AbortSignal.
  if (!isLockError(error)) return 'aborted';
  const { code, reason } = error as { readonly code: string; readonly reason?: string };
  // It is normal that a job finds its key busy, or that another replica has its tick. That is no contention.
  if (reason === 'busy' && (isSkippingJob(operation, waitMs) || keys.some(isInternalKey))) return 'skipped';
  // `LOCK_BACKEND` becomes `backend`.
  return reason ?? code.slice('LOCK_'.length).toLowerCase();
}

function isInternalKey(key: string): boolean {
  return key.startsWith(INTERNAL_KEY_PREFIX);
}
