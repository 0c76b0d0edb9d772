/**
 * A label of conformance cases. A case can have several tags, or none.
 *
 * | Tag             | Cases                                                                        |
 * | --------------- | ---------------------------------------------------------------------------- |
 * | `list`          | Need a backend that can list its keys and records.                           |
 * | `notifications` | Need a backend that notifies its waiters.                                    |
 * | `records`       | Test `LockBackend.records`.                                                  |
 * | `reservations`  | Need `LockBackend.updateReservation`.                                        |
 * | `semaphore`     | Repeat a case of the exclusive mode with a semaphore that has one free slot. |
 *
 * @experimental A minor version may change this API.
 */
export type ConformanceTag = 'list' | 'notifications' | 'records' | 'reservations' | 'semaphore';

/**
 * Selects all cases with a tag, or one case in all its modes by its full name.
 *
 * @experimental A minor version may change this API.
 */
export type CaseSelector<Tag extends string = ConformanceTag> = Tag | { readonly name: string };

/**
 * Selects the cases to run. A selector that matches no case is an error, so that no case is left out unnoticed.
 *
 * @experimental A minor version may change this API.
 */
export interface CaseSelectionOptions<Tag extends string = ConformanceTag> {
  /** Runs only the cases that one of these selectors matches, such as `['records']`. Default: all cases. */
  readonly only?: readonly CaseSelector<Tag>[] | undefined;
  /** Leaves out the cases that one of these selectors matches, even if `only` selects them. Default: none. */
  readonly except?: readonly CaseSelector<Tag>[] | undefined;
}
