import type { Attributes } from '@opentelemetry/api';
import { isLockError } from '../../errors/lock.error.js';
import type { EventOrigin } from '../../core/lock-event.interface.js';

/** Name of the meter, of the tracer, and of the channels that the core publishes to. */
export const NAME = 'nestjs-locked';

/** Returns the attributes of a lock, from one of its events or traces. */
export type AttributesOf = (
  origin: EventOrigin & { readonly operation?: string | undefined },
  keys: readonly string[],
) => Attributes;

/** `keyTemplate` returns what many keys have in common, such as `'order:{id}'` for `'order:42'`. */
export function attributesWith(keyTemplate: (key: string) => string | undefined = () => undefined): AttributesOf {
  const templateOf = (keys: readonly string[]): string | undefined => {
    try {
      const templates = new Set(keys.map(keyTemplate).filter((template) => template !== undefined));
      return templates.size === 0 ? undefined : [...templates].toSorted().join(' + ');
    } catch {
      return undefined;
    }
  };
  return ({ service, backend, operation }, keys) => {
    const template = templateOf(keys);
    return {
      'lock.system': backend,
      'lock.service': service,
      ...(operation !== undefined && { 'lock.operation': operation }),
      ...(template !== undefined && { 'lock.key.template': template }),
    };
  };
}

/**
 * Returns why a call did not get its lock, for the attribute `error.type`. Never the message of the error, because that
 * names keys and servers.
 */
export function errorTypeOf(error: unknown): string {
  // Every other error is the reason of an AbortSignal.
  if (!isLockError(error)) return 'aborted';
  const { code, reason } = error as { readonly code: string; readonly reason?: string };
  // `LOCK_BACKEND` becomes `backend`.
  return reason ?? code.slice('LOCK_'.length).toLowerCase();
}
