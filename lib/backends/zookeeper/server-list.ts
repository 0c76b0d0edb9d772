import type { LookupAddress } from 'node:dns';
import { lookup } from 'node:dns/promises';
import { systemRandom } from '../../utils/clock.js';
import type { ResponseTimeouts } from '../../utils/response-timeouts.js';
import { waitWithTimeout } from '../../utils/wait-with-timeout.js';
import type { ServerAddress } from './zookeeper.options.js';

/** The servers of one backend in an endless round, in which each relay has a cursor of its own. */
export class ServerList {
  /** It starts at a random value, so that clients are spread over the servers. */
  private lastRespondingCursor = Math.floor(systemRandom.fraction() * 1_000_000);
  /** The name lookups that were too slow for their connection attempt, by host. The next attempt uses their result. */
  private readonly slowLookups = new Map<string, Promise<LookupAddress[]>>();

  constructor(
    private readonly servers: readonly ServerAddress[],
    private readonly timeouts: ResponseTimeouts,
  ) {}

  /** Where a new session begins. Idle sessions end, and a silent server must not delay each new one. */
  get startCursor(): number {
    return this.lastRespondingCursor;
  }

  recordResponse(cursor: number): void {
    this.lastRespondingCursor = cursor;
  }

  /**
   * Returns the IP address of the server at the cursor, and an estimate of the number of all servers. Returns undefined
   * if the lookup fails, or takes longer than the server's share of `roundMs`.
   */
  async resolve(cursor: number, roundMs: number): Promise<{ address: ServerAddress; count: number } | undefined> {
    const { servers } = this;
    const { host, port } = servers[cursor % servers.length]!;
    const pendingLookup = this.slowLookups.get(host) ?? lookup(host, { all: true }).catch(() => []);
    this.slowLookups.delete(host);
    const results = await waitWithTimeout(this.timeouts, roundMs / servers.length, pendingLookup, () => {
      this.slowLookups.set(host, pendingLookup);
      return [];
    });
    // A host name may resolve to several servers, in any order. Each round through the host names tries the next one.
    const hosts = results.map(({ address }) => address).toSorted();
    const next = hosts[Math.floor(cursor / servers.length) % hosts.length];
    return next === undefined ? undefined : { address: { host: next, port }, count: servers.length * hosts.length };
  }
}
