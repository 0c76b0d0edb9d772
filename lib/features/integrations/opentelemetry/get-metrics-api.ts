import * as api from '@opentelemetry/api';
import { LockConfigError } from '../../../errors/lock-config.error.js';

type MetricsApi = Pick<typeof api, 'createNoopMeter' | 'metrics'>;

/**
 * Returns the metrics exports of `@opentelemetry/api`. They are not imported by name, because with an old version of
 * that package a named import fails with a SyntaxError that gives no advice.
 *
 * @throws LockConfigError if the installed version has no metrics API.
 */
export function getMetricsApi({ createNoopMeter, metrics }: Partial<MetricsApi> = { ...api }): MetricsApi {
  if (createNoopMeter !== undefined && metrics !== undefined) return { createNoopMeter, metrics };
  throw new LockConfigError('@opentelemetry/api before 1.3 has no metrics. Update it to 1.3 or later.');
}
