import { requireNodeWithSqlite } from '../../../tools/requirements.mjs';
import { MovableClock } from '../../support/movable-clock.js';
import { OwnProcess } from '../../support/own-process.js';
import { type TcpProxy } from '../../support/tcp-proxy.js';
import { until } from '../../support/until.js';
import { type Order, type Report, type Work } from './messages.js';

/** A child process with a clock of its own, and a proxy of its own to each server. */
export class Worker extends OwnProcess {
  private readonly phases = new Set<Report['type']>();
  private killed = false;

  private constructor(
    program: string,
    work: Work,
    readonly proxies: readonly TcpProxy[],
    readonly clock: MovableClock,
  ) {
    const execPath = work.address.kind === 'sqlite' ? requireNodeWithSqlite() : process.execPath;
    super(program, [JSON.stringify(work)], { execPath, env: clock.env });
  }

  /** Starts a process. `program` is the path of the compiled worker.process.ts. */
  static async start(
    program: string,
    work: Work,
    proxies: readonly TcpProxy[],
    hear: (report: Report, worker: Worker) => void,
  ): Promise<Worker> {
    const worker = new Worker(program, work, proxies, new MovableClock());
    worker.onMessage((message) => {
      const report = message as Report;
      worker.phases.add(report.type);
      hear(report, worker);
    });
    await until(`${work.name} is ready`, () => worker.phases.has('ready') || !worker.alive);
    return worker;
  }

  /** Whether it has ended by itself. */
  get crashed(): boolean {
    return !this.alive && !this.killed;
  }

  order(order: Order): void {
    this.send(order);
  }

  /** Resolves when it has acquired every key once more, or has ended. */
  async settles(): Promise<void> {
    this.order({ type: 'settle' });
    await until(
      'a process acquires every key after the faults',
      () => this.phases.has('settled') || !this.alive,
      60_000,
    );
  }

  async kill(): Promise<void> {
    this.killed ||= this.alive;
    await this.stop();
    for (const proxy of this.proxies) proxy.close();
    this.clock.remove();
  }
}
