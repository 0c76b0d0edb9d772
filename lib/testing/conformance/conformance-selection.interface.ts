/**
 * A label of conformance cases. Each case has the tag of its part, which is `claims`, `locks` or `load`, and can have
 * further tags.
 *
 * | Tag             | Cases                                                                                       |
 * | --------------- | ------------------------------------------------------------------------------------------- |
 * | `claims`        | Call the methods of `LockBackend` directly.                                                 |
 * | `locks`         | Use the backend through lock managers.                                                      |
 * | `load`          | Overload the backend, block the event loop or start a process. They run one at a time.      |
 * | `faults`        | Let calls to the backend fail, arrive twice or lose their reply.                            |
 * | `list`          | Need a backend that can list its keys and records.                                          |
 * | `notifications` | Need a backend that notifies its waiters.                                                   |
 * | `process-exit`  | Need `BackendFixture.getChildProcessArgs`.                                                  |
 * | `records`       | Test `LockBackend.records`.                                                                 |
 * | `reservations`  | Need `LockBackend.updateReservation`.                                                       |
 * | `semaphore`     | Repeat a case of the exclusive mode with a semaphore that has one free slot.                |
 */
export type ConformanceTag =
  | 'claims'
  | 'locks'
  | 'load'
  | 'faults'
  | 'list'
  | 'notifications'
  | 'process-exit'
  | 'records'
  | 'reservations'
  | 'semaphore';

/** Selects all cases with a tag, or one case in all its modes by its full name. */
export type CaseSelector = ConformanceTag | { readonly name: string };

/** Selects the cases to run. A selector that matches no case is an error, so that no case is left out unnoticed. */
export interface ConformanceSelection {
  /** Runs only the cases that one of these selectors matches, such as `['claims']`. Default: all cases. */
  readonly only?: readonly CaseSelector[] | undefined;
  /** Leaves out the cases that one of these selectors matches, even if `only` selects them. Default: none. */
  readonly except?: readonly CaseSelector[] | undefined;
}
