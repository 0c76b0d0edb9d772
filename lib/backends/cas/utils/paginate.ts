/** How many keys one request lists. */
const PAGE = 1_000;
/** No UTF-8 has this byte. So all keys with a prefix are below the prefix with this byte at its end. */
export const BEHIND_ALL = Buffer.of(0xff);

/**
 * Returns the keys with a prefix, from a store that orders its keys by their bytes. `page` returns up to `limit` keys in
 * order, from `from` on and below `end`.
 */
export async function* listInPages(
  prefix: string,
  page: (from: Buffer, end: Buffer, limit: number) => Promise<readonly Buffer[]>,
): AsyncIterable<string> {
  let from = Buffer.from(prefix);
  const end = Buffer.concat([from, BEHIND_ALL]);
  for (;;) {
    const keys = await page(from, end, PAGE);
    yield* keys.map(String);
    if (keys.length < PAGE) return;
    // The first key after the last one.
    from = Buffer.concat([keys.at(-1)!, Buffer.of(0)]);
  }
}
