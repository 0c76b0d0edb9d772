import type { BackendFixture } from './backend-fixture.interface.js';

/**
 * Durations for the cases of one fixture, in milliseconds. Upper limits are generous, because a machine may be busy.
 */
export interface CaseTimes {
  /** Lease duration of claims that are to expire. */
  readonly leaseMs: number;
  /**
   * Lease duration of locks that must not be lost. It outlasts a pause of the process, and still lets a waiter ask again
   * within the case if it gets no notification.
   */
  readonly steadyMs: number;
  /** How long a case waits for an event that should come soon. */
  readonly patienceMs: number;
  /** How long a case may take. */
  readonly limitMs: number;
  /** Lease duration of claims that must not expire during the case, even without a renewal. */
  readonly longMs: number;
}

export function caseTimes({ leaseMs = 500 }: BackendFixture): CaseTimes {
  const steadyMs = 6_000 + 8 * leaseMs;
  const patienceMs = 2 * steadyMs;
  const limitMs = 5 * patienceMs;
  return { leaseMs, steadyMs, patienceMs, limitMs, longMs: 3 * limitMs };
}
