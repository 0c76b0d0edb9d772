import { type Clock, type Random } from '../../../lib/utils/clock.js';
import { LockManager, type LockInfo } from '../../../lib/core/index.js';
import { RedisBackend } from '../../../lib/entries/redis.js';
import type { RedisTransport } from '../../../lib/backends/redis/redis-transport.interface.js';
import { loadScript } from '../../../lib/backends/redis/scripts/calls.lua.js';
import type { Simulation } from '../../../test/simulation/kernel/simulation.js';
import { type NetworkLink, RedisConnections } from '../../../test/simulation/redis/redis-connections.js';
import { RedisServer } from '../../../test/simulation/redis/redis-server.js';
import type { Chronicle } from './chronicle.js';

/** How long a failover takes. */
const FAILOVER_MS = 300;
const START = Date.UTC(2030, 0, 1);
const URL = 'redis://simulated';

/** Redis with a replica: the simulated server of the tests, which runs the real scripts. */
export class Redis {
  /** Whether the replica has all data of the primary. */
  replicates = true;
  private downUntil = 0;
  private readonly server: RedisServer;
  private readonly observer: LockManager;

  constructor(
    private readonly simulation: Simulation,
    private readonly chronicle: Chronicle,
  ) {
    this.server = new RedisServer(() => START + simulation.time, loadScript({ cluster: false }).text);
    const random = { id: () => 'observer', fraction: () => 0 };
    const backend = new RedisBackend({ url: URL }, { random, createTransport: () => this.direct() });
    this.observer = new LockManager({ backend });
  }

  get isUp(): boolean {
    return this.simulation.time >= this.downUntil;
  }

  /** Connects a process. `onConnections` gets the connections, which break when the process or the server ends. */
  connect(
    clock: Clock,
    random: Random,
    link: NetworkLink,
    onConnections: (connections: RedisConnections) => void,
  ): RedisBackend {
    const createTransport = (listeners: ConstructorParameters<typeof RedisConnections>[3]): RedisConnections => {
      const connections = new RedisConnections(this.server, clock, link, listeners);
      onConnections(connections);
      return connections;
    };
    return new RedisBackend({ url: URL }, { clock, random, createTransport });
  }

  /** Returns the queue of a key as the server has it now. */
  inspect(key: string): Promise<LockInfo> {
    return this.observer.inspect(key);
  }

  /** From now on, the replica misses what the primary confirms. */
  stopReplication(): void {
    this.server.replicate();
    this.replicates = false;
    this.chronicle.note('Redis', 'replica-behind', 'the replica gets no more data');
  }

  /** The replica catches up. */
  resumeReplication(): void {
    this.replicates = true;
    this.chronicle.note('Redis', 'replica-synced');
  }

  /** Makes the replica the primary. The caller breaks the connections. */
  failOver(): void {
    if (this.replicates) this.server.replicate();
    this.server.failOver();
    this.replicates = true;
    this.downUntil = this.simulation.time + FAILOVER_MS;
    this.chronicle.fault('Redis', 'down', FAILOVER_MS);
    this.chronicle.note('Redis', 'failover', 'the replica becomes the primary');
  }

  /** A connection that takes no time, so that looking at the server changes nothing. */
  private direct(): RedisTransport {
    const { server } = this;
    return {
      isCluster: false,
      runScript: async (keys, args) => server.run(keys, args),
      subscribe: async () => undefined,
      reconnectSubscriber: () => undefined,
      verifyPermissions: async () => undefined,
      verifyWait: async () => undefined,
      info: async () => [],
      async *scan() {},
      close: () => undefined,
    };
  }
}
