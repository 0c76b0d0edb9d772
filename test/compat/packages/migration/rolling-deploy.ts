import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { NonRetryableError, until } from '../../../support/time/until.js';

/** How many deposits each replica makes beside those of the next version. */
const SIDE_BY_SIDE = 30;

/** Two replicas of an application, processes of their own that are replaced by those of the next version. */
export class RollingDeploy {
  private readonly replicas: Replica[] = [];

  /**
   * @param folder has the compiled `replica.ts`.
   * @param args follow the name of the version.
   */
  constructor(
    private readonly folder: string,
    private readonly redisUrl: string,
    private readonly args: readonly string[],
  ) {}

  /** How many deposits all replicas have made. */
  get deposits(): number {
    return this.replicas.reduce((sum, { deposits }) => sum + deposits, 0);
  }

  /** Starts two replicas of a version, and stops the old ones after all of them have worked side by side. */
  async to(version: string): Promise<void> {
    const old = this.replicas.filter(({ running }) => running);
    const next = [1, 2].map(() => new Replica(this.folder, [version, ...this.args], this.redisUrl));
    this.replicas.push(...next);
    await this.work(next, 1);
    await this.work([...old, ...next], SIDE_BY_SIDE);
    await Promise.all(old.map((replica) => replica.stop()));
  }

  /** Lets the last replicas finish their deposits. */
  async end(): Promise<void> {
    await Promise.all(this.replicas.map((replica) => replica.stop()));
  }

  kill(): void {
    for (const replica of this.replicas) replica.kill();
  }

  /** Waits until each of the replicas has made so many more deposits. */
  private async work(replicas: readonly Replica[], deposits: number): Promise<void> {
    const goals = replicas.map((replica) => replica.deposits + deposits);
    const done = (): boolean => replicas.every((replica, index) => replica.hasMade(goals[index]!));
    await until(`each replica has made ${deposits} more deposits`, done, 120_000);
  }
}

class Replica {
  deposits = 0;
  private readonly child: ChildProcess;

  constructor(folder: string, args: readonly string[], redisUrl: string) {
    const env = { ...process.env, REDIS_URL: redisUrl };
    this.child = fork(join(folder, 'dist/replica.js'), args, { cwd: folder, env, execArgv: [] });
    this.child.on('message', () => (this.deposits += 1));
  }

  get running(): boolean {
    return this.child.exitCode === null && this.child.signalCode === null;
  }

  /** @throws Hopeless if the process has ended. */
  hasMade(deposits: number): boolean {
    if (!this.running)
      throw new NonRetryableError(`a replica ended with ${this.child.exitCode ?? this.child.signalCode}`);
    return this.deposits >= deposits;
  }

  async stop(): Promise<void> {
    if (!this.running) return;
    this.child.send('stop');
    // Unlike `exit`, `close` comes after the last message.
    const [code] = (await once(this.child, 'close')) as [number | null];
    if (code !== 0) throw new Error(`a replica ended with ${code}`);
  }

  kill(): void {
    this.child.kill('SIGKILL');
  }
}
