import type { CasEdit, CasWrite } from './cas-store.interface.js';
import { encodeEntry, getClaimPrefix, getEntryPrefix, PENDING_VERSION } from './queue-codec.js';
import type { EntryChange } from './queue-draft.js';

/** The changes of a claim's own entry that do not depend on the other entries of the queue. */
export type EditKind = 'join' | 'heartbeat' | 'leave';

/** Returns the kind of a change, or undefined if only a write of the whole queue can make it. */
export function getEditKind({ stored, next }: EntryChange): EditKind | undefined {
  if (stored === undefined) return 'join';
  if (next === undefined) return 'leave';
  return next.heartbeat === PENDING_VERSION && next.sequence === stored.sequence ? 'heartbeat' : undefined;
}

/**
 * Returns the edit that makes these changes, or undefined if one edit cannot make them all. Each change must have an
 * `EditKind`. A heartbeat or a leave applies only to the entry as it was last seen, so a delayed one has no effect
 * after a later heartbeat or an eviction. See docs/adr/0011-server-side-edits.md for why this is safe.
 */
export function createEdit(
  write: Pick<CasEdit, 'key' | 'notify' | 'claimLifetimeMs'> & Pick<CasWrite, 'expected'>,
  changes: readonly EntryChange[],
): CasEdit | undefined {
  let replace: CasEdit['replace'];
  let append: CasEdit['append'];
  for (const { id, stored, next } of changes) {
    if ((stored === undefined ? append : replace) !== undefined) return undefined;
    const line = next === undefined ? '' : encodeEntry(next, 0);
    if (stored === undefined) append = { prefix: getClaimPrefix(id), line };
    else replace = { prefix: getEntryPrefix(stored), line };
  }
  if (replace === undefined && append === undefined) return undefined;
  // Other claims may have joined since the queue was cached, so every leave notifies. A join never lets a claim
  // advance.
  const notify = replace !== undefined && (replace.line === '' || write.notify);
  const { key, expected, claimLifetimeMs } = write;
  return { key, replace, append, expectsValue: expected !== null, notify, claimLifetimeMs };
}
