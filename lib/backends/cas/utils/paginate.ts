/** The maximum number of keys that one request returns. */
const PAGE_SIZE = 1_000;
/** A byte that never occurs in UTF-8. A prefix followed by this byte sorts after all keys with that prefix. */
export const PREFIX_END = Buffer.of(0xff);

/**
 * Lists the keys that start with `prefix`, for a store that sorts its keys by their bytes.
 *
 * @param after A key that starts with `prefix`. If it is given, only the keys that sort after it are listed.
 * @param fetchPage Returns up to `limit` keys in ascending order, between `from` (inclusive) and `end` (exclusive).
 */
export async function* listInPages(
  prefix: string,
  after: string | undefined,
  fetchPage: (from: Buffer, end: Buffer, limit: number) => Promise<readonly Buffer[]>,
): AsyncIterable<string> {
  let from = after === undefined ? Buffer.from(prefix) : getSuccessor(Buffer.from(after));
  const end = Buffer.concat([Buffer.from(prefix), PREFIX_END]);
  for (;;) {
    const keys = await fetchPage(from, end, PAGE_SIZE);
    yield* keys.map(String);
    if (keys.length < PAGE_SIZE) return;
    from = getSuccessor(keys.at(-1)!);
  }
}

/** Returns the smallest key that sorts after `key`. */
function getSuccessor(key: Buffer): Buffer {
  return Buffer.concat([key, Buffer.of(0)]);
}
