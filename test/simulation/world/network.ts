import { type Family } from '../families/family.js';
import { type Fault } from '../history.js';
import { type Machine } from '../kernel/machine.js';
import { type SimulationContext } from './simulation-context.js';

export interface Delivery {
  /** Requests of the same order are executed in the order in which they were sent. */
  readonly order?: OrderedChannel;
  /** Rejects after so many milliseconds without an answer. Default: never. */
  readonly timeoutMs?: number;
  /** The request may still be executed up to so many milliseconds later, although it was rejected. */
  readonly lateMs?: number;
}

export class OrderedChannel {
  lastDoneAt = 0;
}

const CONNECTION_FAULTS = ['slow', 'reply lost', 'not sent', 'never answered', 'request lost'] as const;
const FAULTS = [...CONNECTION_FAULTS, 'executed twice'] as const;
const MAX_MESSAGE_DELAY_MS = 3_000;

/** The network between one process and the store. Every message takes time, and some never arrive. */
export class Network {
  readonly latencyMs: number;
  private readonly slowdownFactor: number;
  private readonly faultRate: number;
  private readonly messageLossRate: number;
  private cutUntil = 0;

  constructor(
    private readonly context: SimulationContext,
    private readonly machine: Machine,
    private readonly process: string,
    { latenciesMs, slowdownFactor }: Pick<Family, 'latenciesMs' | 'slowdownFactor'>,
  ) {
    const { rng } = context;
    this.slowdownFactor = slowdownFactor;
    this.latencyMs = rng.oneOf(...latenciesMs);
    this.faultRate = rng.oneOf(0, 0.02, 0.1, 0.3);
    this.messageLossRate = rng.oneOf(0, 0, 0.3, 1);
  }

  /** Lets no request through for a while. */
  cut(ms: number): void {
    this.cutUntil = this.context.simulation.time + ms;
  }

  get isCut(): boolean {
    return this.context.simulation.time < this.cutUntil;
  }

  /** Sends a request. Resolves to what `execute` returns at the other end. */
  async request<T>(execute: () => Promise<T>, delivery: Delivery = {}): Promise<T> {
    const { rng } = this.context;
    const fault = this.pickFault(delivery.lateMs === undefined ? FAULTS : [...FAULTS, 'executed late']);
    const slowdownFactor = fault === 'slow' ? this.slowdownFactor : 1;
    const thereMs = rng.fraction() * this.latencyMs * slowdownFactor;
    const backMs = rng.fraction() * this.latencyMs * slowdownFactor;
    if (fault === 'request lost') return this.timeOut(delivery);
    if (fault === 'not sent') return this.failAfter(thereMs, 'connection refused');
    if (fault === 'executed late') {
      this.executeOnArrival(rng.fraction() * delivery.lateMs!, execute, delivery).catch(() => undefined);
      return this.failAfter(backMs, 'outcome unknown');
    }
    const response = await this.executeOnArrival(thereMs, execute, delivery);
    if (fault === 'executed twice') execute().catch(() => undefined);
    if (fault === 'never answered') return this.timeOut(delivery);
    if (fault === 'reply lost') return this.failAfter(backMs, 'connection reset');
    await this.sleep(backMs);
    return response;
  }

  /** Delivers a message to the process: in time, late, twice or not at all. */
  deliver(listener: () => void): void {
    const { rng, simulation, faultyUntil } = this.context;
    if (rng.chance(this.messageLossRate)) return this.record('message lost');
    const late = simulation.time < faultyUntil && rng.chance(0.2);
    if (late) this.record('message late');
    const delayMs = rng.fraction() * (late ? MAX_MESSAGE_DELAY_MS : this.latencyMs);
    const times = rng.chance(0.1) ? 2 : 1;
    for (let time = 1; time <= times; time += 1) void this.sleep(time * delayMs).then(listener);
  }

  /**
   * Returns the fault and the delay of data that is sent on a connection. A connection keeps the order until it breaks
   * or goes silent.
   */
  planTransmission(): { readonly fault: Fault | undefined; readonly delayMs: number } {
    const fault = this.pickFault(CONNECTION_FAULTS);
    return { fault, delayMs: this.delayMs() * (fault === 'slow' ? this.slowdownFactor : 1) };
  }

  /** Returns how many milliseconds a message takes in one direction. */
  delayMs(): number {
    return this.context.rng.fraction() * this.latencyMs;
  }

  private pickFault(faults: readonly Fault[]): Fault | undefined {
    const { rng, faultyUntil, simulation } = this.context;
    if (simulation.time >= faultyUntil) return undefined;
    if (!this.isCut && !rng.chance(this.faultRate)) return undefined;
    const fault = this.isCut ? rng.oneOf<Fault>('not sent', 'request lost') : rng.oneOf(...faults);
    this.record(fault);
    return fault;
  }

  private record(fault: Fault): void {
    this.context.history.record('fault', { fault, process: this.process });
  }

  private async timeOut({ timeoutMs = Infinity }: Delivery): Promise<never> {
    if (timeoutMs === Infinity) return new Promise(() => undefined);
    await this.machine.after(timeoutMs);
    throw new Error(`no answer within ${timeoutMs} ms`);
  }

  private async failAfter(afterMs: number, why: string): Promise<never> {
    await this.sleep(afterMs);
    throw new Error(why);
  }

  private executeOnArrival<T>(
    thereMs: number,
    execute: () => Promise<T>,
    { order = new OrderedChannel() }: Delivery,
  ): Promise<T> {
    const { simulation } = this.context;
    const due = simulation.time + thereMs;
    if (due > order.lastDoneAt) order.lastDoneAt = due;
    return new Promise((resolve, reject) => {
      // A dead process does not notice a failure either.
      const failed = (error: unknown): void => this.machine.whenAwake(() => reject(error));
      simulation.at(order.lastDoneAt, () => void execute().then(resolve, failed));
    });
  }

  /** Resolves when the process notices that so much time has passed. */
  private async sleep(ms: number): Promise<void> {
    const { simulation } = this.context;
    if (ms === 0 && this.machine.isAwake) return;
    await new Promise<void>((resolve) => {
      simulation.at(simulation.time + ms, () => this.machine.whenAwake(resolve));
    });
  }
}
