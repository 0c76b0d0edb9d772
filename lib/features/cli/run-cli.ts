import { createInterface } from 'node:readline';
import { LockManager } from '../../core/lock-manager.js';
import { isLockError } from '../../errors/is-lock-error.js';
import { LockBackendError } from '../../errors/lock-backend.error.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { systemClock } from '../../utils/clock.js';
import { waitWithTimeout } from '../../utils/wait-with-timeout.js';
import { ExitCode } from './exit-code.js';
import { openBackend } from './open-backend.js';
import { Output, type Terminal } from './output.js';
import { type ParsedCommand, parseArguments } from './parse-arguments.js';

/** How long the command waits for its connections to close, after it has printed its result. */
const CLOSE_TIMEOUT_MS = 3_000;
/** The share of the timeout that a survey may use. The rest is for the requests that are still in progress. */
const SURVEY_SHARE = 0.8;

/** Runs the command line with these arguments, and returns its exit code. It prints errors, and never rejects. */
export async function runCli(
  argv: readonly string[],
  terminal: Terminal,
  dependencies = { openBackend },
): Promise<ExitCode> {
  const output = new Output(argv, terminal);
  try {
    const parsed = parseArguments(argv, terminal.env);
    if (typeof parsed !== 'string') return await runCommand(parsed, terminal, output, dependencies.openBackend);
    terminal.stdout.write(`${parsed}\n`);
    return ExitCode.ok;
  } catch (error) {
    output.printError(error);
    return isLockError(error) && error.code === 'LOCK_BACKEND' ? ExitCode.unreachable : ExitCode.usage;
  }
}

async function runCommand(
  { command, argument, options }: ParsedCommand,
  terminal: Terminal,
  output: Output,
  open: typeof openBackend,
): Promise<ExitCode> {
  const { timeoutMs } = options;
  const timeout = new Timeout(timeoutMs);
  const deadline = performance.now() + SURVEY_SHARE * timeoutMs;
  let locks: LockManager | undefined;
  let isAsking = false;
  const confirm = async (question: string): Promise<boolean> => {
    // A person may take any time to answer, but an open pipe may never deliver a line.
    if (terminal.stdin.isTTY) timeout.stop();
    isAsking = true;
    const answer = await timeout.race(ask(question, terminal));
    isAsking = false;
    if (terminal.stdin.isTTY) timeout.start();
    return /^y(es)?$/i.test(answer.trim());
  };
  const printNote = (text: string): void => output.printNote(text);
  try {
    timeout.start();
    const target = await timeout.race(open({ ...options, actsAsApplication: command.actsAsApplication, printNote }));
    // Unlike a LockService, a LockManager writes no process report, so the command does not appear as a replica.
    locks = new LockManager({ backend: target.backend, drainMs: 0 });
    const redact = (message: string): string => output.redact(message);
    const context = { target, locks, argument, options, deadline, redact, printNote, confirm };
    const result = await timeout.race(command.run(context));
    if (output.isJson) {
      output.printJson(result.json);
    } else {
      output.printLine(target.description, 'dim');
      output.printLine();
      result.print(output);
    }
    return result.exitCode;
  } catch (error) {
    if (!isAsking) throw error;
    terminal.stderr.write('\n');
    throw new LockConfigError(
      `The question was not answered within ${timeoutMs / 1_000} s. Nothing was changed. Pass --yes to skip it.`,
    );
  } finally {
    timeout.stop();
    if (locks !== undefined) await close(locks);
  }
}

/** Prints the question, and returns the first line of the input. The end of the input is an empty answer. */
async function ask(question: string, { stdin, stderr }: Terminal): Promise<string> {
  stderr.write(`${question} [y/N] `);
  const lines = createInterface({ input: stdin });
  const answer = await new Promise<string | undefined>((resolve) => lines.once('line', resolve).once('close', resolve));
  lines.close();
  // A terminal has already echoed the line break of the answer.
  if (!stdin.isTTY || answer === undefined) stderr.write('\n');
  return answer ?? '';
}

/** Closes the connections. A failure is ignored, because it does not change the result of the command. */
async function close(locks: LockManager): Promise<void> {
  await waitWithTimeout(systemClock, CLOSE_TIMEOUT_MS, locks.close()).catch(() => undefined);
}

/** A time limit that can be stopped and started again. */
class Timeout {
  private timer: NodeJS.Timeout | undefined;
  private expire = (): void => undefined;
  private readonly expired = new Promise<void>((resolve) => (this.expire = resolve));

  constructor(private readonly durationMs: number) {}

  start(): void {
    this.timer = setTimeout(this.expire, this.durationMs);
  }

  stop(): void {
    clearTimeout(this.timer);
  }

  /** Returns the result of the work, or rejects with a LockBackendError when the time is over. */
  race<T>(work: Promise<T>): Promise<T> {
    const failure = this.expired.then(() => {
      const seconds = this.durationMs / 1_000;
      const message = `The backend did not answer within ${seconds} s. Check the URL, or raise --timeout.`;
      throw new LockBackendError(undefined, message);
    });
    return Promise.race([work, failure]);
  }
}
