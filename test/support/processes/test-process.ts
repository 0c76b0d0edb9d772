import { type ChildProcess, fork, type Serializable } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';
import { until } from '../time/until.js';
import { ProcessReaper } from './process-reaper.js';

interface TestProcessOptions {
  /** Variables in addition to the environment of this process. */
  readonly env?: NodeJS.ProcessEnv;
  /** Modules that are loaded before the program. */
  readonly imports?: readonly string[];
  /** Path of another version of Node. */
  readonly execPath?: string;
}

/** A program in a process of its own. It ends with the process that started it, even while it is paused. */
export class TestProcess {
  /** Lines that it has printed. */
  readonly lines: string[] = [];
  private readonly child: ChildProcess;
  private readonly reaper: ProcessReaper;
  private readonly requests: ((response: unknown) => void)[] = [];

  /** @param program Path of a JavaScript or TypeScript file. */
  constructor(program: string, args: readonly string[], options: TestProcessOptions = {}) {
    const { env, imports = [], execPath = process.execPath } = options;
    const loaders = program.endsWith('.ts') ? [join(import.meta.dirname, 'typescript.mjs'), ...imports] : imports;
    this.child = fork(program, args, {
      execPath,
      execArgv: loaders.flatMap((path) => ['--import', pathToFileURL(path).href]),
      env: { ...process.env, ...env },
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    });
    this.reaper = new ProcessReaper(this.child.pid!);
    this.child.on('exit', () => this.reaper.forgetProcess());
    this.child.on('message', (message) => this.requests.shift()?.(message));
    for (const output of [this.child.stdout!, this.child.stderr!]) {
      createInterface(output).on('line', (line) => this.lines.push(line));
    }
  }

  get isAlive(): boolean {
    return this.child.exitCode === null && this.child.signalCode === null;
  }

  /** The exit code or the signal with which the process has ended. */
  get exit(): number | NodeJS.Signals | null {
    return this.child.exitCode ?? this.child.signalCode;
  }

  onMessage(listener: (message: unknown) => void): void {
    this.child.on('message', listener);
  }

  /** Sends a message, which is lost if the process has ended. */
  send(message: Serializable): void {
    if (this.child.connected) this.child.send(message, () => undefined);
  }

  /** Sends a message, and resolves to the answer. The process answers all requests in order. */
  request(message: Serializable): Promise<unknown> {
    return new Promise((resolve) => {
      this.requests.push(resolve);
      this.send(message);
    });
  }

  /** Pauses the process. The kernel still accepts data for its connections. */
  pause(): void {
    this.child.kill('SIGSTOP');
  }

  resume(): void {
    this.child.kill('SIGCONT');
  }

  /** Ends the process. Resolves when it has ended, and all its messages were heard. */
  async stop(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    if (this.isAlive) {
      const gone = Promise.all([once(this.child, 'exit'), this.child.connected && once(this.child, 'disconnect')]);
      this.child.kill(signal);
      await until(`the process has ended after ${signal}`, () => gone.then(() => true));
    }
    await this.reaper.stop();
  }
}
