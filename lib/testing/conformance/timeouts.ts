import type { BackendFixture } from './backend-fixture.interface.js';

/**
 * The lease durations and timeouts that the cases of one fixture use, in milliseconds. The timeouts are generous,
 * because the machine that runs the tests may be busy.
 */
export interface Timeouts {
  /** The lease of claims that a case lets expire. */
  readonly shortLeaseMs: number;
  /**
   * The lease of locks that must not be lost. It is long enough to outlast a pause of the process, and short enough
   * that a waiter which gets no notification retries before the case times out.
   */
  readonly stableLeaseMs: number;
  /** The longest time that a case waits for a single expected event. */
  readonly waitTimeoutMs: number;
  /** The longest time that a whole case may take. */
  readonly caseTimeoutMs: number;
  /** The lease of claims that must not expire during the case, even if they are never renewed. */
  readonly longLeaseMs: number;
}

/** Derives all durations from the `leaseMs` of the fixture. */
export function getTimeouts({ leaseMs = 500 }: BackendFixture): Timeouts {
  const stableLeaseMs = 6_000 + 8 * leaseMs;
  const waitTimeoutMs = 2 * stableLeaseMs;
  const caseTimeoutMs = 5 * waitTimeoutMs;
  return { shortLeaseMs: leaseMs, stableLeaseMs, waitTimeoutMs, caseTimeoutMs, longLeaseMs: 3 * caseTimeoutMs };
}
