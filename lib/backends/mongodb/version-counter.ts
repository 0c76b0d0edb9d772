import type { Document } from 'mongodb';
import type { Version } from '../cas/cas-store.interface.js';

/** How many consecutive versions a block has. Each block starts at a multiple of it. */
export const VERSION_BLOCK_SIZE = 100n;
/** Selects the counter. Its field `block` is the first version of the block that was allocated last. */
export const COUNTER_FILTER = { _id: 0 };
/** The code of the error with which the server refuses a proposed block: the update results in no document. */
export const PROPOSAL_REFUSED = 40_228;

/** The server's clock raises the counter at most to this value, so that a wrong date cannot use up all versions. */
const MAX_CLOCK_VERSION = 8_000_000_000_000_000n;
/** The counter follows the server's time in microseconds, so that versions still rise after a drop or a restore. */
const CLOCK_VERSION = { $min: [{ $multiply: [{ $toLong: '$$NOW' }, 1_000] }, MAX_CLOCK_VERSION] };
/** How far a proposed block may be from the server's time, in microseconds. That time is in whole milliseconds. */
const PROPOSAL_TOLERANCE = { ahead: 1_000n, behind: 1_000_000n };

/** Returns the update of the counter that allocates the next block, which also exceeds the version `above`. */
export function createAllocation(above: Version): Document[] {
  const minimum = (above / VERSION_BLOCK_SIZE + 1n) * VERSION_BLOCK_SIZE;
  return [{ $set: { block: { $max: [{ $add: ['$block', VERSION_BLOCK_SIZE] }, CLOCK_VERSION, minimum] } } }];
}

/** Returns the update that allocates this very block, or fails with `PROPOSAL_REFUSED`, also without a counter. */
export function createProposal(block: Version): Document[] {
  const $and = [
    '$block',
    { $lt: ['$block', block] },
    { $gte: [CLOCK_VERSION, block - PROPOSAL_TOLERANCE.ahead] },
    { $lte: [CLOCK_VERSION, block + PROPOSAL_TOLERANCE.behind] },
  ];
  return [{ $replaceWith: { $cond: [{ $and }, { block }, null] } }];
}
