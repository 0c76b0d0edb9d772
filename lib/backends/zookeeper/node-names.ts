/** What the name of a claim's node says: `<id>,<max holders>,<number>`. The server appends the number. */
export interface ClaimName {
  /** The whole name. */
  readonly name: string;
  readonly id: string;
  readonly maxHolders: number;
  /** How many nodes were created in the queue before this one. Starts again at 0 in a new queue. */
  readonly number: number;
}

/** The claims on a key, front first, by the names of their nodes. */
export type Queue = readonly ClaimName[];

/** Returns the name of a claim's node without its number. An encoded id has no comma. */
export function claimPrefix(id: string, maxHolders: number): string {
  return `${encode(id)},${maxHolders === Infinity ? 'all' : maxHolders},`;
}

/** Reads the name of a claim's node. undefined: another application has created the node. */
export function readClaimName(name: string): ClaimName | undefined {
  const [, encoded = '', maxHolders, number] = /^([^,]+),(all|[1-9]\d*),(-?\d+)$/.exec(name) ?? [];
  const id = decode(encoded);
  if (id === undefined || id === '') return undefined;
  return { name, id, maxHolders: maxHolders === 'all' ? Infinity : Number(maxHolders), number: Number(number) };
}

/** Returns the data of a claim's node, for people: the lease that its session gives, and `ClaimRequest.owner`. */
export function claimData(leaseMs: number, owner = ''): string {
  return `${leaseMs} ${owner}`;
}

/** Reads the data of a claim's node. Returns nothing if another client has written it. */
export function readClaimData(data: string): { readonly leaseMs?: number; readonly owner?: string } {
  const [, leaseMs, owner = ''] = /^(\d+) ([^]*)$/.exec(data) ?? [];
  return leaseMs === undefined ? {} : { leaseMs: Number(leaseMs), ...(owner !== '' && { owner }) };
}

/**
 * Returns the claims among these nodes, in the order in which the nodes were created. Their numbers have 32 bits and
 * wrap around, which the sign of a difference survives.
 */
export function readQueue(names: readonly string[]): Queue {
  return names
    .map(readClaimName)
    .filter((claim) => claim !== undefined)
    .toSorted((a, b) => (a.number - b.number) | 0);
}

/**
 * Returns a text as the name of a node. Characters that ZooKeeper forbids in a name, or gives a meaning, are written as
 * a percent sign and hex digits. So two keys never have the same node, and the key can be read from the name.
 */
export function encode(text: string): string {
  const encoded = encodeURIComponent(text);
  return /^\.{1,2}$/.test(encoded) ? encoded.replaceAll('.', '%2E') : encoded;
}

/** Returns undefined if `encode` never returns this name, because another application has created the node. */
export function decode(name: string): string | undefined {
  try {
    const text = decodeURIComponent(name);
    return encode(text) === name ? text : undefined;
  } catch {
    return undefined;
  }
}
