/** The minimum number of deletions after which a TransientMap replaces its Map. */
const MIN_DELETIONS = 100;

/**
 * A Map for entries that come and go with each request. It keeps them out of V8's old generation.
 *
 * When a Map reorganizes its hash table, V8 links the previous table to the new one. Once a table has been promoted to
 * the old generation, that link keeps all later tables and their entries alive until the next full collection. Every
 * request is then copied to the old generation, which can double its CPU time. This class breaks the chain by replacing
 * its Map from time to time (docs/adr/0004).
 */
export class TransientMap<K, V> {
  private map = new Map<K, V>();
  private deletions = 0;

  get size(): number {
    return this.map.size;
  }

  has(key: K): boolean {
    return this.map.has(key);
  }

  get(key: K): V | undefined {
    return this.map.get(key);
  }

  set(key: K, value: V): void {
    this.map.set(key, value);
  }

  delete(key: K): void {
    if (!this.map.delete(key)) return;
    this.deletions += 1;
    // The interval grows with the size, so that copying adds a constant cost to each deletion.
    if (this.deletions < MIN_DELETIONS + 4 * this.map.size) return;
    const previous = this.map;
    this.map = new Map(previous);
    // The previous Map may have been promoted itself, and would then keep its entries alive too.
    previous.clear();
    this.deletions = 0;
  }

  /** Returns the entry that was added first, or undefined if the map is empty. */
  getFirstEntry(): [K, V] | undefined {
    return this.map.entries().next().value;
  }

  /** Returns a copy of the values in the order in which they were added. */
  values(): V[] {
    return [...this.map.values()];
  }
}
