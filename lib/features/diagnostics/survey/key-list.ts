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

/** Returns the keys with the prefix. Each viewer has its own prefix, so a filter over all keys would be too slow. */
export function findByPrefix(sortedKeys: readonly string[], prefix: string): readonly string[] {
  const from = countWhile(sortedKeys, (key) => key < prefix);
  const to = countWhile(sortedKeys, (key) => key < prefix || key.startsWith(prefix));
  return sortedKeys.slice(from, to);
}

/** Counts the leading keys that satisfy the predicate, by binary search. It must be false for all other keys. */
function countWhile(keys: readonly string[], predicate: (key: string) => boolean): number {
  let [low, high] = [0, keys.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    const key = keys[middle];
    if (key !== undefined && predicate(key)) low = middle + 1;
    else high = middle;
  }
  return low;
}
