/** Returns the settings of a server that may cost locks, one sentence each, from its reply to `INFO`. */
export function serverWarnings(info: string, cluster: boolean): string[] {
  const facts = new Map(info.split(/\r?\n/).map((line) => line.split(':', 2) as [string, string]));
  const warnings: string[] = [];

  const policy = facts.get('maxmemory_policy') ?? 'noeviction';
  if (policy !== 'noeviction' && facts.get('maxmemory') !== '0') {
    warnings.push(
      `maxmemory-policy is ${policy}, so Redis may delete a held lock when memory is short. Set it to noeviction.`,
    );
  }
  if (Number(facts.get('connected_slaves') ?? 0) > 0 && !facts.has('min_slaves_good_slaves')) {
    warnings.push(
      'min-replicas-to-write is 0 although there are replicas. A primary that is cut off from them goes on granting locks, ' +
        'which a failover forgets. Set min-replicas-to-write and min-replicas-max-lag.',
    );
  }
  if (facts.get('redis_mode') === 'cluster' && !cluster) {
    warnings.push(
      'the server is a node of a Cluster, but the client is not a Cluster client. Processes with the other kind of client do not ' +
        'see its locks. Set client to a Cluster client.',
    );
  }
  const version = facts.get('redis_version') ?? '';
  const oldest = cluster ? '7.0 in a Cluster' : '6.2';
  if (!facts.has('valkey_version') && parseFloat(version) < parseFloat(oldest)) {
    warnings.push(`Redis ${version} is too old. Locks need version ${oldest} or newer.`);
  }
  return warnings;
}
