import { setImmediate as nextTurn } from 'node:timers/promises';

const MAX_KEYS = 20_000;
/** The number of keys that are read before the listing yields to the event loop. A batch takes a few milliseconds. */
const BATCH_SIZE = 500;

/** The locked keys at one time. */
export interface KeyList {
  /** In ascending order. */
  readonly keys: readonly string[];
  /** Whether the backend has more keys than the list. */
  readonly isTruncated: boolean;
}

/** Reads at most `MAX_KEYS` distinct keys. */
export async function readKeyList(source: AsyncIterable<string>): Promise<KeyList> {
  const found = new Set<string>();
  for await (const key of source) {
    if (found.size === MAX_KEYS && !found.has(key)) return { keys: [...found].toSorted(), isTruncated: true };
    if (found.add(key).size % BATCH_SIZE === 0) await nextTurn();
  }
  return { keys: [...found].toSorted(), isTruncated: false };
}
