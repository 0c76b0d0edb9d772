import { exec, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { COMMAND_TIMEOUT_MS } from '../../support/processes/command-timeout.js';
import { ProcessReaper } from '../../support/processes/process-reaper.js';
import { findFreePort } from '../../support/servers/free-port.js';
import { NonRetryableError, until } from '../../support/time/until.js';

interface Application {
  /** The negative ID of its process group, which `process.kill` takes. */
  readonly group: number;
  readonly reaper: ProcessReaper;
  hasEnded: boolean;
}

/** The terminals of a reader who types the commands of a README. The ports of the README are replaced by free ones. */
export class Terminals {
  /** Lines that the applications have printed. */
  readonly lines: string[] = [];
  private readonly applications: Application[] = [];
  private readonly addresses = new Map<string, string>();
  private readonly env: NodeJS.ProcessEnv;

  private constructor(
    readonly folder: string,
    /** The ports that stand for 3000 and 3001. */
    readonly ports: readonly [number, number],
    env: NodeJS.ProcessEnv,
  ) {
    const { NODE_ENV: _, REDIS_URL: __, ...inherited } = process.env;
    this.env = { ...inherited, NO_COLOR: '1', PORT: String(ports[0]), ...env };
  }

  static async open(folder: string, env: NodeJS.ProcessEnv = {}): Promise<Terminals> {
    return new Terminals(folder, [await findFreePort(), await findFreePort()], env);
  }

  /** Replaces the usual address of a server, in the commands and by the variable that overrides it in the code. */
  useServer(variable: string, usualAddress: string, address: string): void {
    this.env[variable] = address;
    this.addresses.set(usualAddress, address);
  }

  /** Runs a command, and resolves to its standard output. */
  async run(command: string): Promise<string> {
    const options = { cwd: this.folder, env: this.env, timeout: COMMAND_TIMEOUT_MS };
    const { stdout } = await promisify(exec)(this.replaceAddresses(command), options);
    return stdout;
  }

  /** Starts a command in a terminal of its own, and resolves when it has printed a line that matches `ready`. */
  async startApplication(command: string, ready: RegExp): Promise<void> {
    // A process group stands for the terminal, because npm and the Nest CLI run the application as a grandchild.
    const options = { cwd: this.folder, env: this.env, shell: true, detached: true };
    const child = spawn(this.replaceAddresses(command), { ...options, stdio: ['ignore', 'pipe', 'pipe'] });
    const group = -child.pid!;
    const application = { group, reaper: new ProcessReaper(group), hasEnded: false };
    this.applications.push(application);
    // This event waits for all processes that write to the terminal.
    child.on('close', () => {
      application.hasEnded = true;
      application.reaper.forgetProcess();
    });
    const start = this.lines.length;
    for (const output of [child.stdout, child.stderr]) {
      createInterface(output).on('line', (line) => this.lines.push(line));
    }
    await until(`"${command}" is ready`, () => {
      const lines = this.lines.slice(start);
      if (application.hasEnded) throw new NonRetryableError(`"${command}" ended:\n${lines.join('\n')}`);
      return lines.some((line) => ready.test(line));
    });
  }

  /** Presses Ctrl+C in each terminal, and waits until its processes have ended. */
  async stopApplications(): Promise<void> {
    const stopping = this.applications.splice(0).map(async (application) => {
      if (!application.hasEnded) process.kill(application.group, 'SIGINT');
      await until('the application has ended after Ctrl+C', () => application.hasEnded);
      await application.reaper.stop();
    });
    await Promise.all(stopping);
  }

  private replaceAddresses(command: string): string {
    let replaced = command.replaceAll(/\b300([01])\b/g, (_, index: string) => String(this.ports[Number(index)]));
    for (const [usualAddress, address] of this.addresses) replaced = replaced.replaceAll(usualAddress, address);
    return replaced;
  }
}
