import * as api from '@opentelemetry/api';
import { LockConfigError } from '../../errors/lock-config.error.js';

type MetricsApi = Pick<typeof api, 'createNoopMeter' | 'metrics'>;

/**
 * Returns the exports of `@opentelemetry/api` for metrics. They are not imported by name, because an old version would then
 * cause a SyntaxError that does not say what to do.
 *
 * @throws LockConfigError if the installed version has no metrics.
 */
export function getMetricsApi({ createNoopMeter, metrics }: Partial<MetricsApi> = { ...api }): MetricsApi {
  if (createNoopMeter !== undefined && metrics !== undefined) return { createNoopMeter, metrics };
  throw new LockConfigError('@opentelemetry/api before 1.3 has no metrics. Update it to 1.3 or later.');
}
