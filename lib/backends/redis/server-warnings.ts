export const CLUSTER_NODE_WARNING =
  'the server is a node of a Cluster, but the client is not a Cluster client. ' +
  'Processes with the other kind of client do not see its locks. Set client to a Cluster client.';

export const NO_INFO_CONSEQUENCE =
  'locks work without INFO, but the server settings are not checked, and a caller that waits during a failover may ' +
  'get a fencing token that is too small. Allow it with +info';

export const NO_PERSISTENCE_WARNING =
  'the server has neither an append-only file nor a standby, so it forgets held locks when it crashes, and a second ' +
  'caller can start beside the first. Set appendonly yes (on a running server, with CONFIG SET first), and keep the ' +
  'file on a volume. To accept the risk, set the option acceptLossOnRestart, or pass --accept-loss-on-restart to the command check.';

/** What the settings of a server are judged by. */
export interface ServerExpectations {
  /** Whether the client is a Cluster client. */
  readonly isCluster: boolean;
  readonly minReplicas: number;
  readonly acceptLossOnRestart: boolean;
}

/**
 * Returns a warning for each server setting that can cause locks to fail or be lost.
 *
 * @param info The reply of the server to `INFO`.
 */
export function getServerWarnings(info: string, expectations: ServerExpectations): string[] {
  const { isCluster, minReplicas, acceptLossOnRestart } = expectations;
  const fields = parseInfo(info);
  const warnings: string[] = [];

  const standbys = countStandbys(fields);
  if (fields.get('aof_enabled') === '0' && standbys === 0 && !acceptLossOnRestart)
    warnings.push(NO_PERSISTENCE_WARNING);
  if (standbys < minReplicas) {
    warnings.push(
      `minReplicas is ${minReplicas}, but the server has fewer standbys. All locks fail until it has enough.`,
    );
  }
  const policy = fields.get('maxmemory_policy') ?? 'noeviction';
  if (policy !== 'noeviction' && fields.get('maxmemory') !== '0') {
    warnings.push(
      `maxmemory-policy is ${policy}, so Redis may delete a held lock when memory is short. Set it to noeviction.`,
    );
  }
  if (standbys > 0 && minReplicas === 0 && !fields.has('min_slaves_good_slaves')) {
    warnings.push(
      'min-replicas-to-write is 0 although there are standbys. A primary that is cut off from them ' +
        'goes on granting locks, which a failover forgets. Set the option minReplicas, or min-replicas-to-write.',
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

/** Returns what is worth knowing about the durability of a server, but may well be intended. */
export function getServerNotes(info: string, { minReplicas, acceptLossOnRestart }: ServerExpectations): string[] {
  const fields = parseInfo(info);
  const standbys = countStandbys(fields);
  const hasAof = fields.get('aof_enabled');
  const notes: string[] = [];
  if (hasAof !== '1' && !acceptLossOnRestart) {
    if (hasAof === undefined || !fields.has('connected_slaves')) {
      notes.push('INFO does not show whether the server keeps its locks after a crash. Ask your provider.');
    } else if (standbys > 0) {
      notes.push('the primary forgets held locks if it restarts before a standby takes over. Set appendonly yes.');
    }
  }
  if (standbys > 0 && minReplicas === 0) {
    notes.push(
      'the server has standbys, and a failover can lose the latest locks. To wait for the standbys, set the option ' +
        'minReplicas, and pass --min-replicas to the command check.',
    );
  }
  if (minReplicas > 0 && standbys === minReplicas) {
    notes.push(
      `the server has only as many standbys as minReplicas requires. After a failover, all locks fail until the new ` +
        `primary has ${minReplicas} again. Give each primary ${minReplicas + 1} standbys.`,
    );
  }
  return notes;
}

/** Returns NaN if INFO does not tell, or if the server is itself a standby. */
function countStandbys(fields: ReadonlyMap<string, string>): number {
  return fields.get('role') === 'slave' ? NaN : Number(fields.get('connected_slaves'));
}

function parseInfo(info: string): Map<string, string> {
  return new Map(info.split(/\r?\n/).map((line) => line.split(':', 2) as [string, string]));
}
