import { RedisBackend } from '../../../lib/entries/redis.js';
import { loadScript } from '../../../lib/backends/redis/scripts/calls.lua.js';
import { type SimulationContext } from '../world/simulation-context.js';
import { type Network } from '../world/network.js';
import { LaggingStandby } from '../redis/lagging-standby.js';
import { RedisConnections, type NetworkLink } from '../redis/redis-connections.js';
import { RedisServer, type Renewal } from '../redis/redis-server.js';
import { type Family, type Store } from './family.js';
import { COMMON_FAULTS, type Fault } from '../history.js';

/** Faults of the server. A run has one kind only, because tokens rise over a failover only while the clocks agree. */
const SERVER_FAULTS = ['none', 'epoch', 'failover', 'clock', 'scripts'] as const;

/**
 * Redis: the real backend and the real scripts on a simulated server, which has a clock of its own, a replica and
 * messages.
 */
export function createRedisFamily(script = loadScript({ cluster: false }).text): Family {
  return {
    name: 'redis',
    drift: 0.0099,
    faults: [...COMMON_FAULTS, 'failover', 'restarted empty', 'new epoch', 'server clock set', 'scripts flushed'],
    latenciesMs: [0, 1, 1, 5, 30],
    slowdownFactor: 20,
    leasesMs: [300, 500, 1_000, 5_000],
    pace: 1,
    open: (context) => new SimulatedRedis(context, script),
  };
}

/** The Redis family with reservations. */
export function createRedisReservationsFamily(script?: string): Family {
  return { ...createRedisFamily(script), name: 'redis-reservations', reservations: { maxLateMs: 1 } };
}

/**
 * The Redis family with `minReplicas`. A standby lags and takes over, and no oracle excuses that as a loss of data.
 * Some holders are also released by force.
 */
export function createRedisStandbyFamily(script = loadScript({ cluster: false }).text): Family {
  return {
    ...createRedisFamily(),
    name: 'redis-standby',
    // Some bodies run for several leases after their claims have lapsed.
    maxWorkMs: 3_000,
    faults: [...COMMON_FAULTS, 'standby lagging', 'standby promoted', 'forced release'],
    open: (context) => new SimulatedRedis(context, script, { hasStandby: true }),
  };
}

class SimulatedRedis implements Store {
  private readonly server: RedisServer;
  private readonly standby: LaggingStandby | undefined;
  /** Functions that break the connections of each client, as soon as its process runs. */
  private readonly clients: (() => void)[] = [];
  private readonly serverFault: (typeof SERVER_FAULTS)[number];
  private clockIsAheadMs = 0;
  private downUntil = 0;

  constructor(
    private readonly context: SimulationContext,
    script: string,
    { hasStandby = false } = {},
  ) {
    this.serverFault = context.rng.oneOf(...SERVER_FAULTS);
    const clock = (): number => 1_800_000_000_000 + context.simulation.time + this.clockIsAheadMs;
    // If a script fails, the client retries as if the server had a problem. Without this entry, a run in which hardly
    // any call works would pass.
    this.server = new RedisServer(
      clock,
      script,
      (error) => context.history.record('unexpectedError', { text: String(error) }),
      (renewal) => this.onRenewal(renewal),
    );
    this.standby = hasStandby ? new LaggingStandby(context, this.server) : undefined;
  }

  connect({ machine: clock, network, random }: Parameters<Store['connect']>[0]): RedisBackend {
    const link = this.createLink(network);
    const createTransport = (listeners: ConstructorParameters<typeof RedisConnections>[3]): RedisConnections => {
      const connections = new RedisConnections(this.server, clock, link, listeners, this.standby);
      this.clients.push(() => clock.whenAwake(() => connections.breakConnections()));
      return connections;
    };
    const minReplicas = this.standby === undefined ? 0 : 1;
    return new RedisBackend({ url: 'redis://simulated', minReplicas }, { clock, random, createTransport });
  }

  injectFault(): void {
    const { rng, history, simulation } = this.context;
    if (this.standby !== undefined) return this.replaceServer('standby promoted', () => this.server.failOver());
    if (this.serverFault === 'clock') {
      this.clockIsAheadMs += rng.oneOf(-2_000, -200, 200, 2_000);
      history.record('fault', { fault: 'server clock set' });
    }
    if (this.serverFault === 'epoch') {
      this.server.beginEpoch();
      history.record('fault', { fault: 'new epoch' });
    }
    if (this.serverFault === 'scripts') {
      this.server.flushScripts();
      history.record('fault', { fault: 'scripts flushed' });
    }
    if (this.serverFault === 'failover') {
      this.server.replicate();
      const takesOverAt = simulation.time + rng.oneOf(0, 10, 100);
      if (!rng.chance(0.3)) {
        simulation.at(takesOverAt, () => this.replaceServer('failover', () => this.server.failOver()));
        return;
      }
      // The server restarts before the replica notices. Later the replica takes over with the older data.
      simulation.at(takesOverAt, () => this.replaceServer('restarted empty', () => this.server.restartEmpty()));
      const afterMs = rng.oneOf(100, 300, 1_000);
      simulation.at(takesOverAt + afterMs, () => this.replaceServer('failover', () => this.server.failOver()));
    }
  }

  countLeftovers(): number {
    return this.server.keys().filter((key) => !key.endsWith('}:last')).length;
  }

  /** Records a renewal. With a standby, a forced release may follow, so that it hits claims that are being renewed. */
  private onRenewal({ queue, ...renewal }: Renewal): void {
    const { rng, history, simulation, faultyUntil } = this.context;
    history.record('renewalExecuted', renewal);
    if (this.standby === undefined || simulation.time >= faultyUntil || !rng.chance(0.05)) return;
    simulation.at(simulation.time + rng.fraction() * 100, () => this.forceRelease(queue, renewal.claim));
  }

  private forceRelease(queue: string, claim: string): void {
    const { history } = this.context;
    const sequence = this.server.evict(queue, claim);
    if (sequence === undefined) return;
    this.standby?.onWrite();
    history.record('fault', { fault: 'forced release' });
    history.record('evicted', { claim, key: queue.split(':queue:')[1]!, sequence });
  }

  /** Applies a failover or a restart, which breaks all connections. For up to 300 ms, no server accepts new ones. */
  private replaceServer(fault: Fault, how: () => void): void {
    const { rng, history, simulation } = this.context;
    how();
    this.downUntil = simulation.time + rng.oneOf(0, 50, 300);
    history.record('fault', { fault });
    for (const breaks of this.clients) breaks();
  }

  private createLink(network: Network): NetworkLink {
    const isUp = (): boolean => this.context.simulation.time >= this.downUntil;
    return {
      get open() {
        return isUp() && !network.isCut;
      },
      request: (execute, delivery) => network.request(execute, delivery),
      deliver: (listener) => network.deliver(listener),
    };
  }
}
