import type { LockBackend } from '../../core/contract/lock-backend.interface.js';
import type { Clock } from '../../utils/clock.js';
import type { CaseSelector, ConformanceTag } from './case-selection-options.interface.js';

/**
 * Describes a backend to the conformance suite. Only `name` and `connect` are required. The other properties have
 * strict defaults, so omitting one never exempts the backend from a case.
 *
 * @experimental A minor version may change this API.
 */
export interface BackendFixture {
  /** The name of the backend, which appears in the title of the suite in the test report. */
  readonly name: string;

  /**
   * Creates a new client, which is an instance of the backend. Clients must be as independent of each other as separate
   * processes would be. All clients must share one store that nothing else uses, so give the suite its own prefix or
   * database. The suite closes the client.
   *
   * `leaseMs` is the lease duration that the case needs from this client, in milliseconds. It matters only for backends
   * whose claims live as long as the client's session. For such a backend, derive the session timeout from `leaseMs`,
   * so that a session is short only if the case waits for it to expire.
   */
  connect(options: { readonly leaseMs: number }): LockBackend | Promise<LockBackend>;

  /**
   * Cuts the connection of a client without closing the client, as if its process were stopped. Resolves to a function
   * that restores the connection.
   *
   * Implement this method only if claims live as long as the client's session. With other backends, the suite lets a
   * claim expire by sending no more attempts or renewals for it.
   */
  partition?(backend: LockBackend): Promise<() => Promise<void>>;

  /**
   * Returns the number of records, nodes, queues and subscriptions that are left in the store. The number must be 0
   * when no claim and no record is left. Do not count data whose purpose is to keep fencing tokens increasing. Without
   * this method, the suite only checks that each key used by a case has an empty queue.
   */
  countLeftovers?(): number | Promise<number>;

  /**
   * The lease duration of claims that are meant to expire during a case, in milliseconds. It must be several times as
   * long as a typical call to the store. Cases that need a claim to stay alive use four times this duration or more.
   * Default: 500.
   */
  readonly leaseMs?: number;

  /**
   * How much later than its `ttlMs` a reservation of a few seconds may expire, in milliseconds. Set it only to a limit
   * that the documentation of the backend states, for example if the store cannot tell the age of a value. Default: 0.
   */
  readonly maxReservationDelayMs?: number;

  /**
   * Whether calls may reject even though the backend is correct. If true, the suite retries rejected calls, as a lock
   * manager does. If false, a rejection fails the case, unless the call may have timed out or a short session may have
   * expired. Default: false.
   */
  readonly mayReject?: boolean;

  /**
   * The clock that the suite uses. Set it if the store runs on simulated time. Default: the system clock.
   *
   * @internal
   */
  readonly clock?: Clock;

  /** The cases that do not apply to this backend, each with a reason. The test report lists them. Default: none. */
  readonly skip?: readonly SkippedTest[];
}

/**
 * Selects cases that are skipped for a backend, and gives the reason.
 *
 * @experimental A minor version may change this API.
 */
export interface SkippedTest<Tag extends string = ConformanceTag> {
  /** A tag such as `'notifications'`, or `{ name }` with the full name of a case. At least one case must match. */
  readonly test: CaseSelector<Tag>;
  /** The reason for skipping, which the test report shows. It must not be empty. */
  readonly reason: string;
}
