/** The maximum number of keys that one request returns. */
const PAGE_SIZE = 1_000;
/** A byte that never occurs in UTF-8. A prefix followed by this byte sorts after all keys with that prefix. */
export const PREFIX_END = Buffer.of(0xff);

/**
 * Lists the keys that start with `prefix`, for a store that sorts its keys by their bytes.
 *
 * @param fetchPage Returns up to `limit` keys in ascending order, between `from` (inclusive) and `end` (exclusive).
 */
export async function* listInPages(
  prefix: string,
  fetchPage: (from: Buffer, end: Buffer, limit: number) => Promise<readonly Buffer[]>,
): AsyncIterable<string> {
  let from = Buffer.from(prefix);
  const end = Buffer.concat([from, PREFIX_END]);
  for (;;) {
    const keys = await fetchPage(from, end, PAGE_SIZE);
    yield* keys.map(String);
    if (keys.length < PAGE_SIZE) return;
    // Appending a zero byte gives the smallest key that sorts after the last one.
    from = Buffer.concat([keys.at(-1)!, Buffer.of(0)]);
  }
}
