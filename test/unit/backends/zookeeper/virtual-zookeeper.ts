import { type ZooKeeperBackend } from '../../../../lib/entries/zookeeper.js';
import { SeededRandom } from '../../../simulation/kernel/seeded-random.js';
import { Ensemble, type Timeline } from '../../../simulation/zookeeper/ensemble.js';
import { createSimulatedBackend } from '../../../simulation/zookeeper/simulated-backend.js';
import type { NetworkLink } from '../../../simulation/zookeeper/wire.js';
import { IdleClock } from '../../../support/time/idle-clock.js';
import { createRepeatableRandom } from '../../../support/time/repeatable-random.js';

export const SESSION_MS = 4_000;

/** The machine of a client, whose network and clocks a test can change. */
export class Host {
  /** The faults of its next messages to a server. */
  readonly faults: ('request lost' | 'not sent' | 'reply lost' | 'never answered' | undefined)[] = [];
  /** How long its event loop has been blocked in all. Its timers are late by that time. */
  blockedMs = 0;
  /** How long it has been suspended in all. Only its uptime shows that, as if its wall clock had been set back. */
  suspendedMs = 0;

  /** @param servers The servers that it can reach. Server 0 is the first leader. */
  constructor(public servers: readonly number[] = [0, 1, 2]) {}
}

/**
 * A simulated ensemble whose time passes by itself whenever all code waits. It does not delete empty queues.
 * To step in at one request, spy on a method of `ZooKeeperClient`. Call `stop` after each test.
 */
export class VirtualZooKeeper {
  /** Whether messages between clients and servers are lost. */
  isCut = false;
  /** The number of messages that the clients have sent. */
  sentCount = 0;
  readonly clock = new IdleClock();
  readonly random = createRepeatableRandom();
  private readonly backends: ZooKeeperBackend[] = [];
  private readonly timeline = createTimeline(this.clock);
  readonly ensemble = new Ensemble({
    timeline: this.timeline,
    rng: new SeededRandom(1),
    tickMs: SESSION_MS / 5,
    hopMs: 1,
    collectEveryMs: Infinity,
    onIncident: () => undefined,
  });

  /** Virtual time in milliseconds. */
  get now(): number {
    return this.clock.now();
  }

  /** The paths of all queues, and the transactions that created them. */
  get queues(): ReadonlyMap<string, number> {
    const { tree } = this.ensemble.members[0]!;
    const root = '/nestjs-locked';
    return new Map(tree.children(root).map((name) => [name, tree.stat(`${root}/${name}`)!.czxid]));
  }

  /** Returns the names of the nodes of a group of records, including those that have expired. */
  getRecordNodes(group: string): readonly string[] {
    return this.ensemble.members[0]!.tree.children(`/nestjs-locked/,records/${group}`);
  }

  /** Returns the names of the nodes in the queue of a key, in the order of their creation. */
  getClaimNodes(key: string): readonly string[] {
    return this.ensemble.members[0]!.tree.children(`/nestjs-locked/${key}`);
  }

  /** Sets the number of the next claim in the queue of a key. */
  async setNextNumber(key: string, number: number): Promise<void> {
    this.ensemble.setCounter(`/nestjs-locked/${key}`, number);
    await this.sleep(10);
  }

  /** Returns a client with a session of its own, as another process has. */
  connect(host = new Host()): ZooKeeperBackend {
    const { clock, ensemble, random, timeline } = this;
    const link: NetworkLink = {
      timeline,
      clock: {
        now: () => clock.now() + host.blockedMs,
        wall: () => clock.wall() + host.blockedMs,
        uptime: () => clock.uptime() + host.blockedMs + host.suspendedMs,
        setTimeout: (callback, delayMs) => clock.setTimeout(callback, delayMs),
        setImmediate: (callback) => clock.setImmediate(callback),
      },
      planRequest: () => {
        this.sentCount += 1;
        return { delayMs: 0, fault: host.faults.shift() };
      },
      getResponseDelayMs: () => 0,
      canReach: ({ index }) => !this.isCut && host.servers.includes(index),
      whenAwake: (work) => work(),
    };
    const pickServer = (): number => (host.servers.length === 3 ? random.fraction() : host.servers[0]! / 3);
    const backend = createSimulatedBackend(ensemble, link, { sessionMs: SESSION_MS, random: { fraction: pickServer } });
    this.backends.push(backend);
    return backend;
  }

  /** Passes virtual time. */
  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.clock.setTimeout(resolve, ms));
  }

  /**
   * Closes all clients, and waits until their sessions have ended. Timers of the simulation that run after the tests
   * would keep the process of Jest from exiting.
   */
  async stop(): Promise<void> {
    await Promise.all(this.backends.map((backend) => backend.close()));
    await this.sleep(3 * SESSION_MS);
  }
}

function createTimeline(clock: IdleClock): Timeline {
  return {
    get time() {
      return clock.now();
    },
    at: (due, happen) => clock.setTimeout(happen, due - clock.now()).cancel,
  };
}
