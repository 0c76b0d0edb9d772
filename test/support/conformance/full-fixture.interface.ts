import type { LockBackend } from '../../../lib/core/contract/lock-backend.interface.js';
import type {
  CaseSelector,
  CaseSelectionOptions,
  ConformanceTag,
  SkippedTest,
} from '../../../lib/entries/conformance.js';
import type { ContextFixture } from '../../../lib/testing/conformance/test-context.js';

/**
 * A label of the cases of the full suite. Each case has the tag of its part, which is `claims`, `locks` or `load`.
 *
 * | Tag            | Cases                                                                                  |
 * | -------------- | -------------------------------------------------------------------------------------- |
 * | `claims`       | Call the methods of `LockBackend` directly. These are the published cases.             |
 * | `locks`        | Use the backend through lock managers.                                                 |
 * | `load`         | Overload the backend, block the event loop or start a process. They run one at a time. |
 * | `faults`       | Let calls to the backend fail, arrive twice or lose their reply.                       |
 * | `process-exit` | Need `FullFixture.getChildProcessArgs`.                                                |
 */
export type FullTag = ConformanceTag | 'claims' | 'locks' | 'load' | 'faults' | 'process-exit';
export type FullSelector = CaseSelector<FullTag>;
export type FullSelection = CaseSelectionOptions<FullTag>;

/** Describes a backend to the full suite. With a `clock`, skip the cases that block the event loop or start a process. */
export interface FullFixture extends ContextFixture {
  /**
   * See `BackendFixture.connect`. The cases of load also pass `commandTimeoutMs`. If the backend has a timeout for its
   * requests, set it to this value.
   */
  connect(options: {
    readonly leaseMs: number;
    readonly commandTimeoutMs?: number;
  }): LockBackend | Promise<LockBackend>;

  /**
   * Returns the arguments with which `node` runs a script that passes a new client to `runConformanceProcess`, such as
   * `['dist/conformance.process.js', url]`. Without this method, the cases of process exit fail unless they are
   * skipped.
   */
  getChildProcessArgs?(): readonly string[];

  /**
   * How many locks one process must be able to hold at the same time. The case of overload makes twice as many calls at
   * once. Lower it only to a limit that the documentation of the backend states. Default: 5,000.
   */
  readonly maxHeldLocks?: number;

  /**
   * The longest time for which a holder may block the event loop again and again without losing its lock, in
   * milliseconds. Set it only to a limit that the documentation of the backend states. Default: a fifth of the lease.
   */
  readonly maxSliceMs?: number;

  /** See `BackendFixture.skip`. */
  readonly skip?: readonly SkippedTest<FullTag>[];
}
