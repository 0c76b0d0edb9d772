/** How often a claim can be handed over within its process. */
export const MAX_HAND_OFFS = 2 ** 10 - 1;

/**
 * Returns the fencing token of the caller that holds a claim after `offset` hand-offs. It is a 64-bit number: the
 * sequence of the claim in the upper 54 bits, and below it 10 bits. They count the hand-offs of an exclusive claim within
 * its process, and tell claims apart that joined in one write.
 *
 * Tokens rise from one exclusive holder of a key to the next, because
 * - a backend gives rising sequences, below 2^53, over empty queues, restarts and failovers;
 * - a claim is handed over at most 1023 times, and each time to a caller that acquires after the one before.
 *
 * So a resource that remembers the largest token can refuse a write of an earlier holder. A token fits a signed 64-bit
 * column.
 */
export function createFencingToken(sequence: bigint, offset: number): bigint {
  return (sequence << 10n) | BigInt(offset);
}
