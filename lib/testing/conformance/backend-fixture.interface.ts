import type { LockBackend } from '../../core/lock-backend.interface.js';
import type { Clock } from '../../core/clock.js';

/**
 * Describes a backend to the conformance suite. Only `name` and `connect` are required. The defaults of the other
 * properties demand more of the backend, not less.
 */
export interface BackendFixture {
  /** Name of the suite in the report. */
  readonly name: string;

  /**
   * Returns a new client, as independent of the others as another process would be. All clients share one store, and
   * nothing else may use it: give the suite a prefix or a database of its own. The suite closes the client.
   *
   * `leaseMs` is the lease duration that the case needs from this client. It matters only if claims live as long as the
   * session of their client. Then derive the session timeout from it, so that a session is short only if the case waits
   * for its end.
   */
  connect(client: { readonly leaseMs: number }): LockBackend | Promise<LockBackend>;

  /**
   * Cuts the connection of a client without closing it, as if its process were stopped. The resolved function restores
   * the connection.
   *
   * Needed only if claims live as long as the session of their client. Otherwise a claim expires when no attempt or
   * renewal of that claim is sent, and the suite just sends none.
   */
  partition?(backend: LockBackend): Promise<() => Promise<void>>;

  /**
   * Returns how many records, nodes, queues and subscriptions are left in the store, 0 when no claim is left. Do not
   * count data that keeps fencing tokens rising. Default: the suite only inspects the keys that a case has used.
   */
  countLeftovers?(): number | Promise<number>;

  /**
   * Lease duration in milliseconds of the claims that a case lets expire. It must be several times as long as a call to
   * the store usually takes. Default: 500.
   */
  readonly leaseMs?: number;

  /**
   * Whether calls may reject although the backend is correct. Then the suite repeats them, as the core does. Otherwise
   * a rejection fails the case, unless a timeout or the end of a short session explains it. Default: false.
   */
  readonly mayReject?: boolean;

  /** The clock of a simulated store. Default: the clock of the machine. */
  readonly clock?: Clock;

  /** Cases that cannot apply to the backend, with the reason for each. The report lists them. Default: none. */
  readonly skip?: readonly SkippedTest[];
}

/** Cases that are not run for a backend, and why. */
export interface SkippedTest {
  /**
   * The name of one case, or an expression that is searched in `<part>: <title>` of each case, and must match one.
   * Example: `/^claims: .*notif/`.
   */
  readonly test: string | RegExp;
  /** Shown in the report. Must not be empty. */
  readonly reason: string;
}
