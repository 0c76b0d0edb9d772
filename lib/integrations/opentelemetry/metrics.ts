import { channel } from 'node:diagnostics_channel';
import type { Attributes, Meter, ObservableResult } from '@opentelemetry/api';
import { getMetricsApi } from './metrics-api.js';
import { wasPaused } from '../../errors/lock-lost.error.js';
import type { LockEvent } from '../../core/lock-event.interface.js';
import type { LockManager } from '../../core/lock-manager.js';
import { acquireChannel, type LockTrace } from '../../core/tracing.js';
import { operationsOfJobs } from '../../scheduling/scheduled-job.js';
import { contendedHolds } from '../../diagnostics/contended-holds.js';
import { type AttributesOf, attributesWith, errorTypeOf, NAME } from './attributes.js';
import { listen } from './safe-subscribe.js';

/** Buckets in seconds. A free lock takes about a millisecond, and callers wait for up to half a minute. */
const SECONDS = {
  unit: 's',
  advice: {
    explicitBucketBoundaries: [0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60],
  },
};

/** Updates the metrics from the traces and events of locks, until `stopped` aborts. */
export function observeMetrics(meter: Meter, attributesOf: AttributesOf, stopped: AbortSignal): void {
  const instruments = createMetrics(meter);
  /** Calls without an answer yet. A call that began before the observation is missing here, and its end is ignored. */
  const waits = new WeakMap<LockTrace, { readonly startedAt: number; readonly attributes: Attributes }>();
  /** Held locks by claim and fencing token. A lock may be reported as lost after its release, but counts once. */
  const held = new Map<string, Attributes>();

  const acquireStarted = (trace: LockTrace): void => {
    const attributes = attributesOf(trace, trace.keys);
    waits.set(trace, { startedAt: performance.now(), attributes });
    instruments.waiting.add(1, attributes);
  };
  const acquireEnded = (trace: LockTrace): void => {
    const wait = waits.get(trace);
    if (wait === undefined) return;
    const { startedAt, attributes } = wait;
    instruments.waiting.add(-1, attributes);
    const ended = withError(attributes, trace.error === undefined ? undefined : failureOf(trace));
    instruments.waitDuration.record((performance.now() - startedAt) / 1_000, ended);
    if (trace.error !== undefined) instruments.unavailable.add(1, ended);
  };
  const holdEnded = (event: LockEvent & { readonly type: 'released' | 'lost' }, lossReason?: string): void => {
    const attributes = held.get(idOf(event));
    if (attributes === undefined) return;
    held.delete(idOf(event));
    instruments.held.add(-1, attributes);
    instruments.holdDuration.record(event.heldMs / 1_000, withError(attributes, lossReason));
  };
  const happened = (event: LockEvent): void => {
    const attributes = (): Attributes => attributesOf(event, [event.key]);
    switch (event.type) {
      case 'acquired':
      case 'handed-off':
        held.set(idOf(event), attributes());
        return instruments.held.add(1, attributes());
      case 'released':
        return holdEnded(event);
      case 'lost':
        instruments.losses.add(1, { ...withError(attributes(), event.reason), ...causeOf(event) });
        return holdEnded(event, event.reason);
      case 'renewal-failed':
        return instruments.renewalFailures.add(1, attributes());
      case 'release-failed':
        return instruments.releaseFailures.add(1, attributes());
      case 'tick':
        return instruments.ticks.add(1, {
          ...attributesOf(event, []),
          'lock.job': event.job,
          'lock.job.outcome': event.outcome,
        });
      default:
    }
  };

  listen(channel(NAME), happened, stopped);
  listen(acquireChannel.start, acquireStarted, stopped);
  listen(acquireChannel.asyncEnd, acquireEnded, stopped);
}

/** A job that another replica runs already is skipped. That is no contention. */
function failureOf({ error, operation }: LockTrace): string {
  const type = errorTypeOf(error);
  return type === 'busy' && operation !== undefined && operationsOfJobs.has(operation) ? 'skipped' : type;
}

function withError(attributes: Attributes, errorType: string | undefined): Attributes {
  return errorType === undefined ? attributes : { ...attributes, 'error.type': errorType };
}

/**
 * Reports how long callers of this process have held keys for which others wait: for each operation the longest time. Reads the
 * reports of all processes when the metrics are collected. Returns how to stop that.
 */
export function observeContendedHolds(services: readonly LockManager[]): () => void {
  const attributesOf = attributesWith();
  const gauge = getMetricsApi().metrics.getMeter(NAME).createObservableGauge('lock.hold.contended', {
    unit: 's',
    description: 'How long a key has been held for which other callers wait',
  });
  const observe = async (result: ObservableResult): Promise<void> => {
    for (const { backend, name } of services) {
      const longest = new Map<string | undefined, number>();
      for (const { forMs, operation } of await contendedHolds(backend)) {
        longest.set(operation, Math.max(forMs, longest.get(operation) ?? 0));
      }
      for (const [operation, forMs] of longest) {
        result.observe(forMs / 1_000, attributesOf({ service: name, backend: backend.name, operation }, []));
      }
    }
  };
  gauge.addCallback(observe);
  return () => gauge.removeCallback(observe);
}

/** Returns why the lease of a lost lock was not renewed. */
function causeOf(event: LockEvent & { readonly type: 'lost' }): Attributes {
  return event.reason === 'lease-expired' ? { 'lock.loss.cause': wasPaused(event) ? 'process' : 'backend' } : {};
}

function idOf({ claim, fencingToken }: { readonly claim: string; readonly fencingToken: bigint }): string {
  return `${claim} ${fencingToken}`;
}

function createMetrics(meter: Meter) {
  const duration = (name: string, description: string) =>
    meter.createHistogram(`lock.${name}.duration`, { ...SECONDS, description });
  const present = (name: string, unit: string, description: string) =>
    meter.createUpDownCounter(`lock.${name}`, { unit, description });
  const count = (name: string, unit: string, description: string) =>
    meter.createCounter(`lock.${name}`, { unit, description });
  return {
    waitDuration: duration('wait', 'Time until a call acquired its lock, or failed to'),
    holdDuration: duration('hold', 'Time from the acquisition of a key until its release or loss'),
    waiting: present('waiting', '{caller}', 'Calls that wait for a lock now'),
    held: present('held', '{lock}', 'Keys that are held now'),
    unavailable: count('unavailable', '{caller}', 'Calls that failed to acquire their lock'),
    losses: count('losses', '{lock}', 'Locks that were lost while they were held'),
    ticks: count('job.ticks', '{tick}', 'Ticks of jobs, by what became of them'),
    renewalFailures: count(
      'renewal.failures',
      '{renewal}',
      'Renewals that failed. They are retried until the lock expires',
    ),
    releaseFailures: count(
      'release.failures',
      '{release}',
      'Releases that failed. They are retried until the lock expires',
    ),
  };
}
