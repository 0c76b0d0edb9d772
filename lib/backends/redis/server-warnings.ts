export const CLUSTER_NODE_WARNING =
  'the server is a node of a Cluster, but the client is not a Cluster client. ' +
  'Processes with the other kind of client do not see its locks. Set client to a Cluster client.';

export const NO_INFO_CONSEQUENCE =
  'locks work without INFO, but the server settings are not checked, and a caller that waits during a failover may ' +
  'get a fencing token that is too small. Allow it with +info';

/**
 * Returns a warning for each server setting that can cause locks to fail or be lost.
 *
 * @param info The reply of the server to `INFO`.
 * @param isCluster Whether the client is a Cluster client.
 */
export function getServerWarnings(info: string, isCluster: boolean): string[] {
  const fields = new Map(info.split(/\r?\n/).map((line) => line.split(':', 2) as [string, string]));
  const warnings: string[] = [];

  const policy = fields.get('maxmemory_policy') ?? 'noeviction';
  if (policy !== 'noeviction' && fields.get('maxmemory') !== '0') {
    warnings.push(
      `maxmemory-policy is ${policy}, so Redis may delete a held lock when memory is short. Set it to noeviction.`,
    );
  }
  if (Number(fields.get('connected_slaves') ?? 0) > 0 && !fields.has('min_slaves_good_slaves')) {
    warnings.push(
      'min-replicas-to-write is 0 although there are replicas. A primary that is cut off from them ' +
        'goes on granting locks, which a failover forgets. Set min-replicas-to-write and min-replicas-max-lag.',
    );
  }
  // Valkey has renamed the field.
  const mode = fields.get('redis_mode') ?? fields.get('server_mode');
  if (mode === 'cluster' && !isCluster) warnings.push(CLUSTER_NODE_WARNING);
  const version = fields.get('redis_version') ?? '';
  const minVersion = isCluster ? '7.0 in a Cluster' : '6.2';
  if (!fields.has('valkey_version') && parseFloat(version) < parseFloat(minVersion)) {
    warnings.push(`Redis ${version} is too old. Locks need version ${minVersion} or newer.`);
  }
  return warnings;
}
