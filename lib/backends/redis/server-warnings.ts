export const CLUSTER_NODE_WARNING =
  'the server is a node of a Cluster, but the client is not a Cluster client. ' +
  'Processes with the other kind of client do not see its locks. Set client to a Cluster client.';

export const NO_INFO_CONSEQUENCE =
  'locks work without INFO, but the server settings are not checked, and a caller that waits during a failover may ' +
  'get a fencing token that is too small. Allow it with +info';

export const NO_PERSISTENCE_WARNING =
  'the server has neither an append-only file nor a standby, so it forgets held locks when it crashes, and a second ' +
  'caller can start beside the first. Set appendonly yes (on a running server, with CONFIG SET first), and keep the ' +
  'file on a volume. On a hosted Redis, add a standby instead. To accept the risk, set the option ' +
  'acceptLossOnRestart, or pass --accept-loss-on-restart to the command check.';

const SETTINGS_LINK = 'See nestjs-locked/docs/backends/redis.md#production-settings';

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
  if (fields.get('aof_enabled') === '0' && standbys === 0 && !acceptLossOnRestart && !isLoading(info))
    warnings.push(NO_PERSISTENCE_WARNING);
  if (standbys < minReplicas) {
    warnings.push(
      `minReplicas is ${minReplicas}, but the server has fewer standbys. All locks fail until it has enough.`,
    );
  }
  const policy = fields.get('maxmemory_policy') ?? 'noeviction';
  if (policy !== 'noeviction' && fields.get('maxmemory') !== '0') {
    warnings.push(
      `maxmemory-policy is ${policy}, so Redis may delete a held lock when memory is short. Set it to noeviction. ` +
        'If a cache relies on eviction, give the locks their own server instead.',
    );
  }
  // Valkey has renamed the field.
  const mode = fields.get('redis_mode') ?? fields.get('server_mode');
  if (mode === 'cluster' && !isCluster) warnings.push(CLUSTER_NODE_WARNING);
  const version = fields.get('redis_version') ?? '';
  const minVersion = isCluster ? '7.0 in a Cluster' : '6.0';
  if (!fields.has('valkey_version') && parseFloat(version) < parseFloat(minVersion)) {
    warnings.push(`Redis ${version} is too old. Locks need version ${minVersion} or newer.`);
  }
  return warnings;
}

/**
 * Returns what is worth knowing about the durability of the servers, but may well be intended.
 *
 * @param infos The reply of each primary to `INFO`.
 */
export function getServerNotes(infos: readonly string[], expectations: ServerExpectations): string[] {
  const { minReplicas, acceptLossOnRestart } = expectations;
  const primaries = infos.map(parseInfo);
  const notes = acceptLossOnRestart ? [] : [...new Set(primaries.flatMap(getRestartNotes))];
  const standbyCounts = primaries.map(countStandbys);
  const fewestStandbys = Math.min(...standbyCounts);
  if (minReplicas === 0 && standbyCounts.some((count) => count > 0)) {
    const advice =
      fewestStandbys > 1
        ? 'If you can set repl-diskless-sync-delay 0 on all servers, also set the option minReplicas to 1, and pass ' +
          '--min-replicas 1 to the command check. '
        : '';
    notes.push(
      `a failover can lose the latest locks. Protect important writes with fence(). ${advice}${SETTINGS_LINK}`,
    );
  }
  if (minReplicas > 0 && fewestStandbys === minReplicas) {
    notes.push(
      'the server has only as many standbys as minReplicas requires. After a failover, and while a standby is away, ' +
        `all locks fail. Lower minReplicas, or give each primary ${minReplicas + 1} standbys. ${SETTINGS_LINK}`,
    );
  }
  if (primaries.some((fields) => fields.has('min_slaves_good_slaves'))) {
    notes.push(
      'min-replicas-to-write is set, so the server refuses renewals while it lacks standbys, as it does after a ' +
        'restart. Held locks can then expire. Set it to 0, unless your other data needs it.',
    );
  }
  return notes;
}

/** Returns whether a server is loading its data. Until it has finished, it reports that it has no append-only file. */
export function isLoading(info: string): boolean {
  return parseInfo(info).get('loading') === '1';
}

function getRestartNotes(fields: ReadonlyMap<string, string>): string[] {
  const hasAof = fields.get('aof_enabled');
  if (hasAof === '1') return [];
  if (hasAof === undefined || !fields.has('connected_slaves'))
    return ['INFO does not show whether the server keeps its locks after a crash. Ask your provider.'];
  return countStandbys(fields) > 0
    ? ['the primary forgets held locks if it restarts before a standby takes over. Set appendonly yes if you can.']
    : [];
}

/** Returns NaN if INFO does not tell, or if the server is itself a standby. */
function countStandbys(fields: ReadonlyMap<string, string>): number {
  return fields.get('role') === 'slave' ? NaN : Number(fields.get('connected_slaves'));
}

function parseInfo(info: string): Map<string, string> {
  return new Map(info.split(/\r?\n/).map((line) => line.split(':', 2) as [string, string]));
}
