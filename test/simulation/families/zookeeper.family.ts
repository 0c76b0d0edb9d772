import { type LockBackend } from '../../../lib/backends/index.js';
import { simulatedBackend } from '../zookeeper/backend.js';
import { Ensemble } from '../zookeeper/ensemble.js';
import { type Member } from '../zookeeper/member.js';
import { type Nature } from '../world/nature.js';
import { type Family, type Store } from './family.js';
import { COMMON_FAULTS } from '../history.js';

/** Session timeouts in ticks. ZooKeeper grants no less than two. */
const TICKS_PER_SESSION = [2, 3, 5, 10] as const;
/** How likely a server is cut off right after an answer, and after an answer that ended a long silence. */
const CUT_OFF_HAVING_ANSWERED = 0.005;
const CUT_OFF_AFTER_SILENCE = 0.2;
const SILENCE_PER_SESSION = 1 / 3;
/** Faults that a TCP connection excludes, because it keeps the order and delivers everything once. */
const NOT_ON_CONNECTIONS = ['executed twice', 'message lost', 'message late'];
const TROUBLES = ['election', 'server down', 'server lagging', 'server cut off', 'server cut off'] as const;

const SESSION_MS = 4_000;

/**
 * ZooKeeper: the real backend on a simulated ensemble of three servers. Its followers lag, fail and lose their leader.
 */
export function zooKeeperFamily(): Family {
  return {
    name: 'zookeeper',
    drift: 0.0099,
    faults: [
      ...COMMON_FAULTS.filter((fault) => !NOT_ON_CONNECTIONS.includes(fault)),
      ...TROUBLES,
      'session expired',
      'session moved',
      'empty queue removed',
    ],
    latenciesMs: [0, 1, 1, 5, 30],
    slower: 20,
    leasesMs: [SESSION_MS / 2],
    pace: 4,
    open: (nature) => new SimulatedZooKeeper(nature),
  };
}

class SimulatedZooKeeper implements Store {
  private readonly ensemble: Ensemble;
  private readonly tickMs: number;
  private readonly processes: string[] = [];
  /** A server and some processes that reach each other, and nothing else. */
  private island: { readonly member: Member; readonly processes: ReadonlySet<string> } | undefined;

  constructor(private readonly nature: Nature) {
    const { simulation: timeline, dice, history } = nature;
    this.tickMs = SESSION_MS / dice.oneOf(...TICKS_PER_SESSION);
    this.ensemble = new Ensemble({
      timeline,
      dice,
      tickMs: this.tickMs,
      hopMs: dice.oneOf(0, 1, 5),
      collectEveryMs: dice.oneOf(100, 1_000, 60_000),
      happens: (fault) => history.record('fault', { fault }),
    });
    if (dice.chance(0.5)) timeline.at(dice.fraction() * SESSION_MS, () => this.injectFault());
  }

  connect({ process, machine: clock, network, random }: Parameters<Store['connect']>[0]): LockBackend {
    this.processes.push(process);
    const { dice, simulation: timeline } = this.nature;
    let answeredAt = 0;
    const way = {
      timeline,
      clock,
      there: () => network.passage(),
      backMs: (member: Member) => {
        // A cut is most dangerous after a long silence: the server has heard from the session, and has not told the
        // leader yet.
        const silent = timeline.time - answeredAt > SILENCE_PER_SESSION * SESSION_MS;
        answeredAt = timeline.time;
        if (dice.chance(silent ? CUT_OFF_AFTER_SILENCE : CUT_OFF_HAVING_ANSWERED)) {
          timeline.at(timeline.time + (dice.fraction() * this.tickMs) / 2, () => this.cutOff(member, process));
        }
        return network.delayMs();
      },
      reaches: (member: Member) => {
        const { island } = this;
        return island === undefined || island.processes.has(process) === (island.member === member);
      },
      whenAwake: (work: () => void) => clock.whenAwake(work),
    };
    return simulatedBackend(this.ensemble, way, { sessionMs: SESSION_MS, random });
  }

  /** Injects a fault, and schedules the next one. */
  injectFault(): void {
    const { dice, simulation, faultyUntil } = this.nature;
    if (simulation.time >= faultyUntil) return;
    this.injectOneFault();
    simulation.at(simulation.time + SESSION_MS * dice.oneOf(0.3, 1, 3), () => this.injectFault());
  }

  residue(): number {
    return this.ensemble.residue();
  }

  private injectOneFault(): void {
    const { dice, history, simulation, faultyUntil } = this.nature;
    const { ensemble } = this;
    const member = dice.oneOf(...ensemble.members);
    const fault = dice.oneOf(...TROUBLES);
    if (fault === 'server cut off') return this.cutOff(member);
    history.record('fault', { fault });
    const downMs = Math.min(dice.oneOf(10, 200, 1_000, 4_000), faultyUntil - simulation.time);
    const silently = dice.chance(0.3);
    if (fault === 'election') ensemble.elect({ downMs, silently, deposedMs: 0 });
    if (fault === 'server down') ensemble.lose(member, { downMs, silently });
    if (fault === 'server lagging') ensemble.delay(member, dice.oneOf(20, 300, 1_000), downMs);
  }

  /** Cuts off a server together with some of the processes, `process` among them. */
  private cutOff(member: Member, process?: string): void {
    const { ensemble, island, tickMs } = this;
    const { dice, simulation, faultyUntil, history } = this.nature;
    if (island !== undefined || simulation.time >= faultyUntil) return;
    history.record('fault', { fault: 'server cut off' });
    this.island = { member, processes: new Set(this.processes.filter((each) => each === process || dice.chance(0.4))) };
    const forMs = Math.min(SESSION_MS * dice.oneOf(0.3, 0.6, 1.5), faultyUntil - simulation.time);
    simulation.at(simulation.time + forMs, () => (this.island = undefined));
    // The old leader and the other servers give each other up after the same time. So it may lead on for up to a tick
    // after the election.
    if (member.isLeader) ensemble.elect({ downMs: 100, silently: false, deposedMs: tickMs * dice.oneOf(0.1, 0.5, 1) });
    else ensemble.cutOff(member, forMs);
  }
}
