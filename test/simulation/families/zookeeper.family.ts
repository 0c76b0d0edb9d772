import { parseQueue } from '../../../lib/backends/zookeeper/node-names.js';
import { countHolders } from '../../../lib/core/contract/lock-mode.js';
import { type LockBackend } from '../../../lib/entries/backend.js';
import { createSimulatedBackend } from '../zookeeper/simulated-backend.js';
import { Ensemble } from '../zookeeper/ensemble.js';
import { type Member } from '../zookeeper/member.js';
import { type SimulationContext } from '../world/simulation-context.js';
import { type Family, type Store } from './family.js';
import { COMMON_FAULTS } from '../history.js';

/** Session timeouts in ticks. ZooKeeper grants no less than two. */
const TICKS_PER_SESSION = [2, 3, 5, 10] as const;
/** How likely a server is cut off right after an answer, and after an answer that ended a long silence. */
const CUT_OFF_AFTER_RESPONSE = 0.005;
const CUT_OFF_AFTER_SILENCE = 0.2;
const SILENCE_PER_SESSION = 1 / 3;
/** Faults that a TCP connection excludes, because it keeps the order and delivers everything once. */
const FAULTS_EXCLUDED_BY_TCP = ['executed twice', 'message lost', 'message late'];
const SERVER_FAULTS = ['election', 'server down', 'server lagging', 'server cut off', 'server cut off'] as const;

const SESSION_MS = 4_000;

/**
 * ZooKeeper: the real backend on a simulated ensemble of three servers. Its followers lag, fail and lose their leader.
 */
export function createZooKeeperFamily(): Family {
  return {
    name: 'zookeeper',
    drift: 0.0099,
    faults: [
      ...COMMON_FAULTS.filter((fault) => !FAULTS_EXCLUDED_BY_TCP.includes(fault)),
      ...SERVER_FAULTS,
      'session expired',
      'session moved',
      'empty queue removed',
    ],
    latenciesMs: [0, 1, 1, 5, 30],
    slowdownFactor: 20,
    leasesMs: [SESSION_MS / 2],
    pace: 4,
    open: (context) => new SimulatedZooKeeper(context),
  };
}

/** The ZooKeeper family in which waiting claims are also released by force. No oracle excuses their grants. */
export function createZooKeeperEvictionsFamily(): Family {
  const family = createZooKeeperFamily();
  return {
    ...family,
    name: 'zookeeper-evictions',
    faults: [...family.faults, 'forced release'],
    open: (context) => {
      const store = new SimulatedZooKeeper(context);
      store.evictWaiters();
      return store;
    },
  };
}

class SimulatedZooKeeper implements Store {
  private readonly ensemble: Ensemble;
  private readonly tickMs: number;
  private readonly processes: string[] = [];
  /** A server and some processes that reach each other, and nothing else. */
  private partition: { readonly member: Member; readonly processes: ReadonlySet<string> } | undefined;

  constructor(private readonly context: SimulationContext) {
    const { simulation: timeline, rng, history } = context;
    this.tickMs = SESSION_MS / rng.oneOf(...TICKS_PER_SESSION);
    this.ensemble = new Ensemble({
      timeline,
      rng,
      tickMs: this.tickMs,
      hopMs: rng.oneOf(0, 1, 5),
      collectEveryMs: rng.oneOf(100, 1_000, 60_000),
      onIncident: (fault) => history.record('fault', { fault }),
    });
    if (rng.chance(0.5)) timeline.at(rng.fraction() * SESSION_MS, () => this.injectFault());
  }

  connect({ process, machine: clock, network, random }: Parameters<Store['connect']>[0]): LockBackend {
    this.processes.push(process);
    const { rng, simulation: timeline } = this.context;
    let respondedAt = 0;
    const link = {
      timeline,
      clock,
      planRequest: () => network.planTransmission(),
      getResponseDelayMs: (member: Member) => {
        // A cut is most dangerous after a long silence: the server has heard from the session, and has not told the
        // leader yet.
        const silent = timeline.time - respondedAt > SILENCE_PER_SESSION * SESSION_MS;
        respondedAt = timeline.time;
        if (rng.chance(silent ? CUT_OFF_AFTER_SILENCE : CUT_OFF_AFTER_RESPONSE)) {
          timeline.at(timeline.time + (rng.fraction() * this.tickMs) / 2, () => this.cutOff(member, process));
        }
        return network.delayMs();
      },
      canReach: (member: Member) => {
        const { partition } = this;
        return partition === undefined || partition.processes.has(process) === (partition.member === member);
      },
      whenAwake: (work: () => void) => clock.whenAwake(work),
    };
    return createSimulatedBackend(this.ensemble, link, { sessionMs: SESSION_MS, random });
  }

  /** Injects a fault, and schedules the next one. */
  injectFault(): void {
    const { rng, simulation, faultyUntil } = this.context;
    if (simulation.time >= faultyUntil) return;
    this.injectOneFault();
    simulation.at(simulation.time + SESSION_MS * rng.oneOf(0.3, 1, 3), () => this.injectFault());
  }

  /** Deletes the node of a waiting claim now and then, until the faults end. */
  evictWaiters(): void {
    const { rng, history, simulation, faultyUntil } = this.context;
    if (simulation.time >= faultyUntil) return;
    simulation.at(simulation.time + rng.fraction() * SESSION_MS, () => this.evictWaiters());
    const [waiter] = rng.shuffle([...this.ensemble.listQueues()].flatMap(findWaiters));
    if (waiter === undefined) return;
    this.ensemble.remove(waiter.path);
    history.record('fault', { fault: 'forced release' });
    history.record('waiterEvicted', { claim: waiter.id });
  }

  countLeftovers(): number {
    return this.ensemble.countLeftovers();
  }

  private injectOneFault(): void {
    const { rng, history, simulation, faultyUntil } = this.context;
    const { ensemble } = this;
    const member = rng.oneOf(...ensemble.members);
    const fault = rng.oneOf(...SERVER_FAULTS);
    if (fault === 'server cut off') return this.cutOff(member);
    history.record('fault', { fault });
    const downMs = Math.min(rng.oneOf(10, 200, 1_000, 4_000), faultyUntil - simulation.time);
    const silently = rng.chance(0.3);
    if (fault === 'election') ensemble.elect({ downMs, silently, deposedMs: 0 });
    if (fault === 'server down') ensemble.stopFollower(member, { downMs, silently });
    if (fault === 'server lagging') ensemble.delay(member, rng.oneOf(20, 300, 1_000), downMs);
  }

  /** Cuts off a server together with some of the processes, `process` among them. */
  private cutOff(member: Member, process?: string): void {
    const { ensemble, partition, tickMs } = this;
    const { rng, simulation, faultyUntil, history } = this.context;
    if (partition !== undefined || simulation.time >= faultyUntil) return;
    history.record('fault', { fault: 'server cut off' });
    this.partition = {
      member,
      processes: new Set(this.processes.filter((each) => each === process || rng.chance(0.4))),
    };
    const forMs = Math.min(SESSION_MS * rng.oneOf(0.3, 0.6, 1.5), faultyUntil - simulation.time);
    simulation.at(simulation.time + forMs, () => (this.partition = undefined));
    // The old leader and the other servers give each other up after the same time. So it may lead on for up to a tick
    // after the election.
    if (member.isLeader) ensemble.elect({ downMs: 100, silently: false, deposedMs: tickMs * rng.oneOf(0.1, 0.5, 1) });
    else ensemble.cutOff(member, forMs);
  }
}

/** Returns the waiting claims of a queue. It leaves out a claim with two nodes, which does not wait for itself. */
function findWaiters([queuePath, names]: readonly [string, readonly string[]]): { id: string; path: string }[] {
  const queue = parseQueue(names);
  return queue
    .slice(countHolders(queue))
    .filter(({ id }) => queue.filter((claim) => claim.id === id).length === 1)
    .map(({ id, name }) => ({ id, path: `${queuePath}/${name}` }));
}
