import type { MongoClientOptions, ServerDescription, TopologyDescription } from 'mongodb';
import { appendHosts } from './mongo-url.js';

/** What a client has learned about its servers. */
export interface DiscoveredTopology extends Pick<TopologyDescription, 'type' | 'setName'> {
  readonly servers: ReadonlyMap<string, Pick<ServerDescription, 'setName' | 'hosts' | 'passives'>>;
}

/**
 * The hosts that a new client contacts first: those of the URL, and the members of the replica set that earlier clients
 * have discovered. A store closes its client when it is idle, and the hosts of the URL may be gone when it needs the
 * next one.
 *
 * The driver discovers no members with `directConnection`, behind a load balancer or behind a mongos, so such a URL
 * stays as it is. So does `mongodb+srv://`, whose members each client gets from DNS.
 */
export class SeedList {
  private replicaSet: { readonly name: string; readonly members: readonly string[] } | undefined;

  constructor(private readonly originalUrl: string) {}

  /** The URL for the next client. */
  get url(): string {
    return appendHosts(this.originalUrl, this.replicaSet?.members ?? []);
  }

  /** The options for the next client, with which it ignores a former member that now serves another replica set. */
  get options(): MongoClientOptions {
    return this.replicaSet === undefined ? {} : { replicaSet: this.replicaSet.name };
  }

  /** Replaces the members with those that the servers report. If no server responds, the earlier members stay. */
  update({ type, setName, servers }: DiscoveredTopology): void {
    if (!type.startsWith('ReplicaSet') || setName === null || this.originalUrl.startsWith('mongodb+srv:')) return;
    const members = [...servers.values()]
      .filter((server) => server.setName === setName)
      .flatMap(({ hosts, passives }) => [...hosts, ...passives]);
    if (members.length > 0) this.replicaSet = { name: setName, members: [...new Set(members)] };
  }
}
