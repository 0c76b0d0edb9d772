import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chownSync, closeSync, existsSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { ProcessReaper } from '../processes/process-reaper.js';
import { NonRetryableError, until } from '../time/until.js';

/** How a server is started in its folder. */
export interface ServerCommand {
  readonly command: string;
  readonly args: readonly string[];
  /** Debian package with the command, for the error if the command is missing. */
  readonly debianPackage?: string;
  /** Variables in addition to the environment of this process. */
  readonly env?: NodeJS.ProcessEnv;
  /**
   * Resolves to whether this server answers, because another program may be on its port. Without it, `restart` does not
   * wait.
   */
  readonly isReady?: () => Promise<boolean>;
}

/** Another process has the port. */
class PortTakenError extends NonRetryableError {}

/** One run of a server, from its start to its end. */
interface ServerRun {
  readonly child: ChildProcess;
  readonly exited: Promise<unknown>;
  /** Ends the server and removes its folder if this process ends first. */
  readonly reaper: ProcessReaper;
}

/** A server for one test in a temporary folder. The test can kill, pause and restart it. */
export abstract class TestServer {
  readonly folder: string;
  private run: ServerRun | undefined;

  constructor(
    name: string,
    /** User that runs the server. Default: the user of this process. */
    protected readonly user?: { readonly uid: number; readonly gid: number },
  ) {
    this.folder = mkdtempSync(join(tmpdir(), `nestjs-locked-${name}-`));
    if (user !== undefined) chownSync(this.folder, user.uid, user.gid);
  }

  protected abstract command(): ServerCommand;

  /** Starts the server on the same port and folder, and waits until it answers. Kills it first if it runs. */
  async restart(): Promise<void> {
    await this.kill();
    const before = this.run;
    for (let attempt = 1; ; attempt += 1) {
      try {
        await this.start();
        await before?.reaper.stop();
        return;
      } catch (error) {
        // After a failed first start, `startWithRetry` tries another port. A restart needs the same port, which its new
        // owner or a child of the last run may still free.
        if (before === undefined || attempt === 120) throw error;
        await sleep(250);
      }
    }
  }

  protected get isAlive(): boolean {
    return this.run?.child.exitCode === null && this.run.child.signalCode === null;
  }

  /** Process id of the latest start. */
  get pid(): number {
    if (this.run === undefined) throw new Error('the server was never started');
    return this.run.child.pid!;
  }

  /** Sends a signal that ends the server, and waits until it has ended. Its folder stays for a restart. */
  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    if (this.run === undefined || !this.isAlive) return;
    const { child, exited } = this.run;
    child.ref();
    child.kill(signal);
    await until(`the server has ended after ${signal}`, () => exited.then(() => true));
  }

  /**
   * Pauses the server at any point. The kernel still accepts connections and bytes for it. Other threads than the first
   * one may run on for a moment, so this waits until all have stopped.
   */
  pause(): void {
    this.run?.child.kill('SIGSTOP');
    const deadline = performance.now() + 10_000;
    while (this.isAlive && !areAllThreadsStopped(this.pid) && performance.now() < deadline) {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1);
    }
  }

  resume(): void {
    this.run?.child.kill('SIGCONT');
  }

  /** Ends the server and removes its folder. */
  async stop(): Promise<void> {
    await this.kill();
    // A child process of the server may still write for a moment.
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 20, retryDelay: 100 });
    await this.run?.reaper.stop();
  }

  private async start(): Promise<void> {
    const { folder, user } = this;
    const { command, args, debianPackage, env, isReady } = this.command();
    const log = join(folder, 'server.log');
    // Overwrites the log of the last run.
    const logFile = openSync(log, 'w');
    const stdio = ['ignore', logFile, logFile] as const;
    const child = spawn(command, args, { cwd: folder, stdio: [...stdio], env: { ...process.env, ...env }, ...user });
    closeSync(logFile);
    if (child.pid === undefined) {
      const [error] = (await once(child, 'error')) as [Error];
      const advice = debianPackage === undefined ? '' : `. Install it (Debian: apt-get install ${debianPackage})`;
      throw new Error(`${command} cannot be started${advice}.`, { cause: error });
    }
    child.unref();
    const reaper = new ProcessReaper(child.pid, folder);
    this.run = { child, reaper, exited: once(child, 'exit').then(() => reaper.forgetProcess()) };
    if (isReady === undefined) return;
    const check = async (): Promise<boolean> => {
      if (!this.isAlive) throw new NonRetryableError(`${command} ended`);
      return isReady();
    };
    try {
      await until(`${command} answers`, check);
    } catch (error) {
      await this.kill();
      await reaper.stop();
      const output = readFileSync(log, 'utf8');
      if (/address already in use|BindException/i.test(output)) throw new PortTakenError(output);
      throw new Error(`${(error as Error).message}. The end of its log:\n${output.slice(-2_000)}`, { cause: error });
    }
  }
}

/** Makes and starts a server. Retries with another one if its port is taken. */
export async function startWithRetry<S extends TestServer>(make: () => Promise<S>): Promise<S> {
  for (let attempt = 1; ; attempt += 1) {
    const server = await make();
    try {
      await server.restart();
      return server;
    } catch (error) {
      await server.stop();
      if (!(error instanceof PortTakenError) || attempt === 10) throw error;
    }
  }
}

/** Returns whether all threads of a process are stopped. Only Linux tells that. */
function areAllThreadsStopped(pid: number): boolean {
  const threads = `/proc/${pid}/task`;
  if (!existsSync(threads)) return true;
  try {
    return readdirSync(threads).every((id) => /^State:\t[TZ]/m.test(readFileSync(`${threads}/${id}/status`, 'utf8')));
  } catch {
    // A thread has just ended.
    return false;
  }
}
