import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { NonRetryableError, until } from '../../support/time/until.js';

const ROOT = join(import.meta.dirname, '../../..');

/** The process that `npm start -- --serve` starts. */
export class TicketSale {
  readonly lines: string[] = [];
  private readonly child: ChildProcess;

  private constructor() {
    this.child = spawn(process.execPath, ['tools/start.mjs', '--serve'], {
      cwd: ROOT,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    for (const output of [this.child.stdout!, this.child.stderr!]) {
      createInterface(output).on('line', (line) => this.lines.push(line));
    }
  }

  /** Starts the process. Resolves when it has printed the URL of its page. */
  static async start(): Promise<TicketSale> {
    const sale = new TicketSale();
    const isUp = (): boolean => {
      if (sale.child.exitCode !== null) throw new NonRetryableError(`the ticket sale ended:\n${sale.lines.join('\n')}`);
      return sale.url !== undefined;
    };
    try {
      await until('the ticket sale serves', isUp);
      return sale;
    } catch (error) {
      sale.child.kill('SIGKILL');
      throw error;
    }
  }

  get url(): string | undefined {
    return /http:\S+\/locks/.exec(this.lines.join('\n'))?.[0];
  }

  /** Sends SIGINT, as Ctrl+C does. Resolves to the exit code. */
  async interrupt(): Promise<number | null> {
    const ended = this.child.exitCode === null ? once(this.child, 'exit') : undefined;
    this.child.kill('SIGINT');
    const timer = setTimeout(() => this.child.kill('SIGKILL'), 60_000);
    await ended;
    clearTimeout(timer);
    return this.child.exitCode;
  }
}
