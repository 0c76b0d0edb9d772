import { diag, ProxyTracerProvider, trace as tracing } from '@opentelemetry/api';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { observeMetrics } from './metrics.js';
import { getMetricsApi } from './metrics-api.js';
import { observeSpans } from './spans.js';
import { attributesWith, NAME } from './attributes.js';

/** Options of `LockTelemetryModule.forRoot` and `observeLocks`. */
export interface LockTelemetryOptions {
  /**
   * Returns what many keys have in common, for the attribute `lock.key.template`: `(key) => key.replace(/\d+/g,
   * '{id}')` returns `'order:{id}'` for `'order:42'`. It should have few different results, because each one costs time
   * series. undefined, or an error, adds no attribute. Default: keys are not reported at all.
   */
  readonly keyTemplate?: ((key: string) => string | undefined) | undefined;
}

/** The only observation of this process, because a second one would count every lock twice. */
let observation: (LockTelemetryOptions & { readonly end: AbortController }) | undefined;
/** The calls of `observeLocks` that were not stopped. */
const users = new Set<() => void>();

/**
 * Reports metrics and traces of all locks of this process to OpenTelemetry, until the returned function is called. In a
 * Nest application, LockTelemetryModule calls it for you.
 *
 * Start the OpenTelemetry SDK before, otherwise this does nothing. Errors of the SDK do not affect locks, and are
 * reported to its `diag` logger. If you call it twice, each lock is still counted once.
 *
 * @throws LockConfigError if `keyTemplate` is not a function, or if locks are already observed with another one.
 */
export function observeLocks(options: LockTelemetryOptions = {}): () => void {
  const { keyTemplate } = options;
  if (keyTemplate !== undefined && typeof keyTemplate !== 'function') {
    throw new LockConfigError(`keyTemplate must be a function, not ${typeof keyTemplate}`);
  }
  observation ??= { keyTemplate, end: observe(options) };
  if (observation.keyTemplate !== keyTemplate) {
    throw new LockConfigError(
      'The locks of this process are already observed with another keyTemplate. Pass the same function to every call of ' +
        'observeLocks and LockTelemetryModule.forRoot.',
    );
  }
  const stop = (): void => {
    if (!users.delete(stop) || users.size > 0) return;
    observation?.end.abort();
    observation = undefined;
  };
  users.add(stop);
  return stop;
}

/** Subscribes only for metrics or traces that have an SDK, so that locks cost nothing more without one. */
function observe({ keyTemplate }: LockTelemetryOptions): AbortController {
  const { createNoopMeter, metrics } = getMetricsApi();
  const end = new AbortController();
  const attributesOf = attributesWith(keyTemplate);
  const meter = metrics.getMeter(NAME);
  const provider = tracing.getTracerProvider();
  const canTrace = !(provider instanceof ProxyTracerProvider) || provider.getDelegateTracer(NAME) !== undefined;
  const canMeasure = meter !== createNoopMeter();
  if (canMeasure) observeMetrics(meter, attributesOf, end.signal);
  if (canTrace) observeSpans(tracing.getTracer(NAME), attributesOf, end.signal);
  if (!canMeasure && !canTrace) {
    diag.warn(
      `${NAME}: locks are not observed, because no OpenTelemetry SDK is registered. Start it before the application.`,
    );
  }
  return end;
}
