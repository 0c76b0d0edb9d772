/** How many hash slots the locks of a Cluster are spread over. */
export const CLUSTER_BUCKETS = 64;

/** Returns the number of the bucket that has the key in a Cluster, which is the same for all processes: FNV-1a. */
export function clusterBucketOf(key: string): number {
  let state = 0x811c9dc5;
  for (let index = 0; index < key.length; index += 1) {
    state = Math.imul(state ^ key.charCodeAt(index), 0x01000193) >>> 0;
  }
  return state % CLUSTER_BUCKETS;
}
