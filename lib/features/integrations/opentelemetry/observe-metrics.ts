import { channel } from 'node:diagnostics_channel';
import type { Attributes, Meter, ObservableResult } from '@opentelemetry/api';
import { INTERNALS } from '../../../core/api/internals.js';
import type { LockEvent } from '../../../core/api/lock-event.interface.js';
import type { LockManager } from '../../../core/lock-manager.js';
import { acquireChannel, type LockTrace } from '../../../core/runtime/tracing.js';
import { wasPaused } from '../../../errors/lock-lost.error.js';
import { findContendedHolds } from '../../diagnostics/reports/contended-holds.js';
import { jobOperations } from '../../jobs/records/job-operations.js';
import { type AttributeFactory, createAttributeFactory, getErrorType, INSTRUMENTATION_NAME } from './attributes.js';
import { getMetricsApi } from './get-metrics-api.js';
import { safeSubscribe } from './safe-subscribe.js';

/** Histogram buckets in seconds. Acquiring a free lock takes about 1 ms, and callers wait for up to 30 seconds. */
const DURATION_HISTOGRAM_OPTIONS = {
  unit: 's',
  advice: {
    explicitBucketBoundaries: [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60],
  },
};

/** Updates the metrics from the traces and events of locks, until `stopSignal` aborts. */
export function observeMetrics(meter: Meter, getAttributes: AttributeFactory, stopSignal: AbortSignal): void {
  const instruments = createInstruments(meter);
  /** The acquisitions in progress. An acquisition that started before this function was called is not recorded. */
  const pendingAcquisitions = new WeakMap<LockTrace, { readonly startedAt: number; readonly attributes: Attributes }>();
  /**
   * The attributes of the held locks, by `getHoldId`. The entry is removed when a hold ends, so the end is recorded
   * only once, even if the lock is reported as lost after its release.
   */
  const heldLocks = new Map<string, Attributes>();

  const onAcquireStart = (trace: LockTrace): void => {
    const attributes = getAttributes(trace, trace.keys);
    pendingAcquisitions.set(trace, { startedAt: performance.now(), attributes });
    instruments.waiting.add(1, attributes);
  };
  const onAcquireEnd = (trace: LockTrace): void => {
    const acquisition = pendingAcquisitions.get(trace);
    if (acquisition === undefined) return;
    const { startedAt, attributes } = acquisition;
    instruments.waiting.add(-1, attributes);
    const resultAttributes = withErrorType(attributes, trace.error === undefined ? undefined : getFailureType(trace));
    instruments.waitDuration.record((performance.now() - startedAt) / 1_000, resultAttributes);
    if (trace.error !== undefined) instruments.notAcquired.add(1, resultAttributes);
  };
  const onHoldEnd = (event: LockEvent & { readonly type: 'released' | 'lost' }, lossReason?: string): void => {
    const attributes = heldLocks.get(getHoldId(event));
    if (attributes === undefined) return;
    heldLocks.delete(getHoldId(event));
    instruments.held.add(-1, attributes);
    instruments.holdDuration.record(event.heldMs / 1_000, withErrorType(attributes, lossReason));
  };
  const onEvent = (event: LockEvent): void => {
    const attributes = (): Attributes => getAttributes(event, [event.key]);
    switch (event.type) {
      case 'acquired':
      case 'handed-off':
        heldLocks.set(getHoldId(event), attributes());
        return instruments.held.add(1, attributes());
      case 'released':
        return onHoldEnd(event);
      case 'lost':
        instruments.losses.add(1, { ...withErrorType(attributes(), event.reason), ...getLossCauseAttributes(event) });
        return onHoldEnd(event, event.reason);
      case 'renewal-failed':
        return instruments.renewalFailures.add(1, attributes());
      case 'release-failed':
        return instruments.releaseFailures.add(1, attributes());
      case 'reserved':
      case 'reservation-extended':
      case 'reservation-released':
        return instruments.reservations.add(1, { ...attributes(), 'lock.reservation.event': event.type });
      case 'tick': {
        const jobAttributes = { ...getAttributes(event, []), 'lock.job': event.key };
        if (event.isRepeatedSkip) instruments.repeatedSkips.add(1, jobAttributes);
        return instruments.ticks.add(event.count, { ...jobAttributes, 'lock.job.outcome': event.outcome });
      }
      default:
    }
  };

  safeSubscribe(channel(INSTRUMENTATION_NAME), onEvent, stopSignal);
  safeSubscribe(acquireChannel.start, onAcquireStart, stopSignal);
  safeSubscribe(acquireChannel.asyncEnd, onAcquireEnd, stopSignal);
}

/**
 * Returns the `error.type` of a failed acquisition. A job that finds its lock busy is reported as `skipped`. It is
 * normal for another replica to run the job, so this case should not look like contention.
 */
function getFailureType({ error, operation }: LockTrace): string {
  const type = getErrorType(error);
  return type === 'busy' && operation !== undefined && jobOperations.has(operation) ? 'skipped' : type;
}

function withErrorType(attributes: Attributes, errorType: string | undefined): Attributes {
  return errorType === undefined ? attributes : { ...attributes, 'error.type': errorType };
}

/**
 * Registers the gauge `lock.hold.contended`: for each operation, the longest time for which this process has been
 * holding a key that has waiters. Whenever metrics are collected, the gauge reads the reports that all processes store
 * in the backend.
 *
 * @returns A function that stops the reporting.
 */
export function observeContendedHolds(services: readonly LockManager[]): () => void {
  const getAttributes = createAttributeFactory();
  const gauge = getMetricsApi().metrics.getMeter(INSTRUMENTATION_NAME).createObservableGauge('lock.hold.contended', {
    unit: 's',
    description: 'How long a key has been held for which other callers wait',
  });
  const observe = async (result: ObservableResult): Promise<void> => {
    for (const { backend, name, [INTERNALS]: internals } of services) {
      // An idle process holds no key, and sends nothing.
      const [firstKey] = internals.localState.listKeys();
      if (firstKey === undefined) continue;
      const longestMsByOperation = new Map<string | undefined, number>();
      for (const { heldMs, operation } of await findContendedHolds(backend)) {
        longestMsByOperation.set(operation, Math.max(heldMs, longestMsByOperation.get(operation) ?? 0));
      }
      for (const [operation, heldMs] of longestMsByOperation) {
        result.observe(heldMs / 1_000, getAttributes({ service: name, backend: backend.name, operation }, []));
      }
    }
  };
  gauge.addCallback(observe);
  return () => gauge.removeCallback(observe);
}

/**
 * For an expired lease, returns the attribute that says what prevented the renewal: the backend, or a pause of the
 * process.
 */
function getLossCauseAttributes(event: LockEvent & { readonly type: 'lost' }): Attributes {
  return event.reason === 'lease-expired' ? { 'lock.loss.cause': wasPaused(event) ? 'process' : 'backend' } : {};
}

function getHoldId({ claim, fencingToken }: { readonly claim: string; readonly fencingToken: bigint }): string {
  return `${claim} ${fencingToken}`;
}

function createInstruments(meter: Meter) {
  const createHistogram = (name: string, description: string) =>
    meter.createHistogram(`lock.${name}.duration`, { ...DURATION_HISTOGRAM_OPTIONS, description });
  const createUpDownCounter = (name: string, unit: string, description: string) =>
    meter.createUpDownCounter(`lock.${name}`, { unit, description });
  const createCounter = (name: string, unit: string, description: string) =>
    meter.createCounter(`lock.${name}`, { unit, description });
  return {
    waitDuration: createHistogram('wait', 'Time until a call acquired its lock, or failed to'),
    holdDuration: createHistogram('hold', 'Time from the acquisition of a key until its release or loss'),
    waiting: createUpDownCounter('waiting', '{caller}', 'Calls that wait for a lock now'),
    held: createUpDownCounter('held', '{lock}', 'Keys that are held now'),
    notAcquired: createCounter('not_acquired', '{caller}', 'Calls that failed to acquire their lock'),
    losses: createCounter('losses', '{lock}', 'Locks that were lost while they were held'),
    reservations: createCounter('reservations', '{event}', 'Reservations that were made, extended or released'),
    ticks: createCounter('job.ticks', '{tick}', 'Ticks of jobs, by what became of them'),
    repeatedSkips: createCounter(
      'job.repeated_skips',
      '{tick}',
      'Skips of jobs from the third that one run has caused',
    ),
    renewalFailures: createCounter(
      'renewal.failures',
      '{renewal}',
      'Renewals that failed. They are retried until the lock expires',
    ),
    releaseFailures: createCounter(
      'release.failures',
      '{release}',
      'Releases that failed. They are retried until the lock expires',
    ),
  };
}
