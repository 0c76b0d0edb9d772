import { requireNodeWithSqlite } from '../../../tools/requirements.mjs';
import { TestProcess } from '../../support/processes/test-process.js';
import { type TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { MovableClock } from '../../support/time/movable-clock.js';
import { until } from '../../support/time/until.js';
import { type Command, type Report, type WorkerOptions } from './messages.js';

/** A child process with a clock of its own, and a proxy of its own to each server. */
export class Worker extends TestProcess {
  private readonly phases = new Set<Report['type']>();
  private killed = false;

  private constructor(
    program: string,
    work: WorkerOptions,
    readonly proxies: readonly TcpProxy[],
    readonly clock: MovableClock,
  ) {
    const execPath = work.address.kind === 'sqlite' ? requireNodeWithSqlite() : process.execPath;
    super(program, [JSON.stringify(work)], { execPath, env: clock.env });
  }

  /** Starts a process. `program` is the path of the compiled worker.process.ts. */
  static async start(
    program: string,
    work: WorkerOptions,
    proxies: readonly TcpProxy[],
    onReport: (report: Report, worker: Worker) => void,
  ): Promise<Worker> {
    const worker = new Worker(program, work, proxies, new MovableClock());
    worker.onMessage((message) => {
      const report = message as Report;
      worker.phases.add(report.type);
      onReport(report, worker);
    });
    await until(`${work.name} is ready`, () => worker.phases.has('ready') || !worker.isAlive);
    return worker;
  }

  /** Whether it has ended by itself. */
  get hasCrashed(): boolean {
    return !this.isAlive && !this.killed;
  }

  sendCommand(order: Command): void {
    this.send(order);
  }

  /** Resolves when it has acquired every key once more, or has ended. */
  async settle(): Promise<void> {
    this.sendCommand({ type: 'settle' });
    await until(
      'a process acquires every key after the faults',
      () => this.phases.has('settled') || !this.isAlive,
      60_000,
    );
  }

  async kill(): Promise<void> {
    this.killed ||= this.isAlive;
    await this.stop();
    for (const proxy of this.proxies) proxy.close();
    this.clock.remove();
  }
}
