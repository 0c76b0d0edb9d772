import type { LockManager } from '../../core/lock-manager.js';
import type { ExitCode } from './exit-code.js';
import type { Target } from './open-backend.js';
import type { OptionName, Options } from './options.js';
import type { Output } from './output.js';

/** One command of the command line, such as `list`. `Json` is the type of its output with `--json`. */
export interface Command<Json extends object = object> {
  readonly name: string;
  /** The argument of the command, if it takes one. */
  readonly argument?: { readonly name: string; readonly isRequired: boolean };
  /** The line of the help that says what the command does. */
  readonly summary: string;
  /** The options that the command accepts besides the common ones. */
  readonly options: readonly OptionName[];
  /**
   * Whether the command must use the URL as the application would: it may set up an empty SQLite file, and does not
   * guess the kind of Redis client.
   */
  readonly actsAsApplication?: boolean;
  run(context: CommandContext): Promise<CommandResult<Json>>;
}

export interface CommandContext {
  readonly target: Target;
  readonly locks: LockManager;
  /** The argument of the command. It is empty if there is none. */
  readonly argument: string;
  readonly options: Options;
  /** When a survey must end, by `performance.now()`, so that its result is printed before the timeout. */
  readonly deadline: number;
  /** Removes the passwords from the message of an error. */
  redact(message: string): string;
  /** Prints a line on the standard error stream, which is not part of the result. */
  printNote(text: string): void;
  /** Asks a question, and returns whether the answer was yes. On a terminal, the timeout restarts after the answer. */
  confirm(question: string): Promise<boolean>;
}

/** The result of a command in both forms. A command does not print it, so that nothing is printed after a timeout. */
export interface CommandResult<Json extends object> {
  readonly exitCode: ExitCode;
  /** The document for `--json`. */
  readonly json: Json;
  /** Prints the result for people. */
  print(output: Output): void;
}
