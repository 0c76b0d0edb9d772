import { setTimeout as sleep } from 'node:timers/promises';
import { createRandomGenerator } from '../../../lib/testing/conformance/create-random-generator.js';
import { type CompiledSources } from '../../support/processes/compiled-sources.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { until } from '../../support/time/until.js';
import { type Deployment } from './deployments.js';
import { connectionFaults, type Fault, processFaults } from './faults.js';
import { FencedCounters } from './fenced-counters.js';
import { type Hold, type Report } from './messages.js';
import { Worker } from './worker.js';

export interface FaultRunOptions {
  readonly seed: number;
  /** The faults of one row are injected one after another, beside those of the other rows. Default: all faults. */
  readonly faults?: readonly (readonly Fault[])[];
  /** Leaves out locks or the fence, or uses leases that no busy machine ends, to show that the oracles notice it. */
  readonly control?: 'no locks' | 'no fence' | 'long leases';
}

const PROCESSES = 4;
const KEYS = ['a', 'b', 'c'];
/** A busy machine needs longer for them, so the end of a run depends on them and not on the time. */
const ENOUGH_WRITES = 150;

/** Several processes that use the locks of a deployment, while faults are injected. */
export class FaultRun implements AsyncDisposable {
  readonly counters: FencedCounters<Worker>;
  /** What the callers had of their locks. */
  readonly holds = new Map<string, Hold>();
  /** When the servers forgot what they had confirmed. */
  readonly forgotten: number[] = [];
  readonly workers: Worker[] = [];
  /** How many processes ended by themselves. */
  crashes = 0;
  faults = 0;
  private readonly chance: () => number;
  private started = 0;
  private hasFailed = false;

  constructor(
    private readonly program: CompiledSources,
    readonly deployment: Deployment,
    private readonly options: FaultRunOptions,
  ) {
    this.chance = createRandomGenerator(options.seed);
    this.counters = new FencedCounters(options.control === undefined || options.control === 'long leases');
  }

  /** Injects each fault once. Afterwards, every process must get every key. */
  async finish(): Promise<void> {
    const { deployment, workers, counters } = this;
    for (let n = 0; n < PROCESSES; n += 1) await this.startWorker();
    // All have to end before the deployment is stopped, because a fault may start a server again.
    const all = [processFaults, ...(deployment.ports.length > 0 ? [connectionFaults] : []), deployment.faults];
    const rows = await Promise.allSettled((this.options.faults ?? all).map((row) => this.injectAll(row)));
    for (const row of rows) if (row.status === 'rejected') throw row.reason;
    await until('there are enough writes to judge', () => counters.writes.length >= ENOUGH_WRITES);
    await Promise.all(workers.map((worker) => worker.settle()));
    await this.killAll();
  }

  /** Returns a random process, and mostly one that holds a lock, where a fault does more harm. */
  get randomWorker(): Worker {
    const holders = this.workers.filter((worker) => this.counters.visitors.has(worker));
    return this.oneOf(holders.length > 0 && this.chance() < 0.7 ? holders : this.workers);
  }

  oneOf<T>(all: readonly T[]): T {
    return all[Math.floor(this.chance() * all.length)]!;
  }

  /** Kills a process, and starts another one in its place. */
  async replace(worker: Worker): Promise<void> {
    this.workers.splice(this.workers.indexOf(worker), 1);
    await this.kill(worker);
    await this.startWorker();
  }

  /** Waits for a random number of leases in this range. */
  async waitLeases(from: number, to = from): Promise<void> {
    await sleep(this.leases(from, to));
  }

  leases(from: number, to = from): number {
    return this.deployment.leaseMs * (from + this.chance() * (to - from));
  }

  /** Directs the processes to the present servers, because another one may have become the primary. */
  redirect(): void {
    for (const { proxies } of this.workers) {
      for (const [index, proxy] of proxies.entries()) {
        const port = this.deployment.ports[index]!;
        if (proxy.target === port) continue;
        proxy.target = port;
        proxy.resetConnections();
      }
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.killAll();
  }

  private async startWorker(): Promise<void> {
    const { deployment, options, started } = this;
    this.started += 1;
    const proxies = await Promise.all(deployment.ports.map((port) => TcpProxy.start(port)));
    const work = {
      name: `p${started}`,
      address: deployment.address(proxies.map(({ port }) => port)),
      keys: KEYS,
      leaseMs: options.control === 'long leases' ? 5_000 : deployment.leaseMs,
      pauseMs: 5 * PROCESSES,
      seed: options.seed + started,
      locks: options.control !== 'no locks',
      checksLock: options.control !== 'no fence',
    };
    const program = this.program.getOutputPath('test/stress/random-faults/worker.process.ts');
    const worker = await Worker.start(program, work, proxies, (report, from) => this.onReport(report, from));
    this.workers.push(worker);
    this.redirect();
  }

  private onReport(report: Report, from: Worker): void {
    if (report.type === 'hold') this.holds.set(report.hold.id, report.hold);
    if (report.type !== 'access') return;
    from.sendCommand({ type: 'answer', to: report.id, value: this.counters.admit(report.access, from) });
  }

  /** Injects faults one after another, in random order. */
  private async injectAll(faults: readonly Fault[]): Promise<void> {
    const shuffled = faults.map((fault) => ({ fault, at: this.chance() })).toSorted((a, b) => a.at - b.at);
    for (const { fault } of shuffled) {
      if (this.hasFailed) return;
      await fault.inject(this).catch((error: unknown) => {
        this.hasFailed = true;
        throw new Error(`fault: ${fault.name}`, { cause: error });
      });
      this.faults += 1;
      await this.waitLeases(0.2, 1);
    }
  }

  private async kill(worker: Worker): Promise<void> {
    if (worker.hasCrashed) this.crashes += 1;
    await worker.kill();
  }

  private async killAll(): Promise<void> {
    await Promise.all(this.workers.splice(0).map((worker) => this.kill(worker)));
  }
}
