/** The number of buckets, and so of hash slots, over which the locks of a Cluster are spread. */
export const CLUSTER_BUCKET_COUNT = 64;

/** Returns the index of the bucket that stores a key in a Cluster. Uses the FNV-1a hash, so all processes agree. */
export function getClusterBucketIndex(key: string): number {
  let hash = 0x811c9dc5;
  for (let index = 0; index < key.length; index += 1) {
    hash = Math.imul(hash ^ key.charCodeAt(index), 0x01000193) >>> 0;
  }
  return hash % CLUSTER_BUCKET_COUNT;
}
