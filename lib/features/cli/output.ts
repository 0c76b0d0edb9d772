import { parseArgs } from 'node:util';
import { isLockError } from '../../errors/is-lock-error.js';
import { escapeText } from '../diagnostics/survey/format.js';
import { type Environment, OPTIONS } from './options.js';
import { findSecrets, redact } from './redact.js';

/** The parts of the process that the command line uses. */
export interface Terminal {
  readonly env: Environment;
  readonly stdin: NodeJS.ReadableStream & { readonly isTTY?: boolean };
  readonly stdout: { write(text: string): unknown; readonly isTTY?: boolean };
  readonly stderr: { write(text: string): unknown };
}

const COLOR_CODES = { red: 31, green: 32, yellow: 33, dim: 2 };
export type Color = keyof typeof COLOR_CODES;

export interface Row {
  readonly cells: readonly string[];
  readonly color?: Color | undefined;
}

/** Characters that move the cursor, start an escape sequence, reorder the text or cannot be seen. */
const INVISIBLE_CHARACTERS = /[\p{Cc}\p{Cf}\p{Zl}\p{Zp}]/gu;
/** A longer cell does not widen its column, so that one long key does not spread out the whole table. */
const MAX_COLUMN_WIDTH = 60;

/**
 * Prints everything that the command line prints. It escapes invisible characters, because keys often contain the input
 * of users and must not control the terminal.
 */
export class Output {
  readonly isJson: boolean;
  private readonly hasColor: boolean;
  private readonly secrets: string[];

  constructor(
    argv: readonly string[],
    private readonly terminal: Terminal,
  ) {
    const { env, stdout } = terminal;
    // The arguments are read leniently, because an error about invalid arguments is printed here, too.
    const { values } = parseArgs({ args: [...argv], options: OPTIONS, strict: false });
    const url = values.url ?? env.NESTJS_LOCKED_URL;
    // Findings and gaps quote an error in its escaped form.
    this.secrets = typeof url === 'string' ? findSecrets(url).flatMap((secret) => [secret, escapeText(secret)]) : [];
    this.isJson = values.json === true;
    this.hasColor = stdout.isTTY === true && !env.NO_COLOR;
  }

  /**
   * Removes the passwords from the message of an error or a warning. Other texts are not redacted, because a key must
   * stay exact, and a mask in a known text would reveal the password.
   */
  redact(message: string): string {
    return redact(message, this.secrets);
  }

  printLine(text = '', color?: Color): void {
    this.writeLine(this.escape(text), color);
  }

  printTable(headings: readonly string[], rows: readonly Row[]): void {
    const allRows: readonly Row[] = [{ cells: headings, color: 'dim' }, ...rows];
    const lines = allRows.map(({ cells, color }) => ({ cells: cells.map((cell) => this.escape(cell)), color }));
    const widths = headings.map((_, column) => {
      const lengths = lines.map(({ cells }) => cells[column]?.length ?? 0);
      return lengths.reduce((width, length) => (length > MAX_COLUMN_WIDTH ? width : Math.max(width, length)), 0);
    });
    for (const { cells, color } of lines) {
      const paddedCells = cells.map((cell, column) => cell.padEnd(widths[column] ?? 0));
      this.writeLine(paddedCells.join('  ').trimEnd(), color);
    }
  }

  printJson(document: object): void {
    const redactMessages = (field: string, value: unknown): unknown =>
      typeof value === 'string' && field === 'message' ? this.redact(value) : value;
    // JSON.stringify escapes only the control characters of ASCII.
    const lines = JSON.stringify(document, redactMessages, 2).split('\n');
    this.writeLine(lines.map((line) => line.replace(INVISIBLE_CHARACTERS, escapeForJson)).join('\n'));
  }

  /** Prints a line on the standard error stream. */
  printNote(text: string): void {
    this.terminal.stderr.write(`${this.escape(text)}\n`);
  }

  /** Prints the message of an error. Its stack and its cause are left out, because they may contain the URL. */
  printError(error: unknown): void {
    const code = isLockError(error) ? error.code : 'UNEXPECTED';
    const message = error instanceof Error ? error.message : String(error);
    if (this.isJson) this.printJson({ error: { code, message } });
    else for (const line of `Error: ${this.redact(message)}`.split('\n')) this.printNote(line);
  }

  private escape(text: string): string {
    const toEscape = (character: string): string => `\\u{${character.codePointAt(0)?.toString(16)}}`;
    return text.replace(INVISIBLE_CHARACTERS, toEscape);
  }

  private writeLine(text: string, color?: Color): void {
    const isColored = this.hasColor && color !== undefined;
    this.terminal.stdout.write(isColored ? `\u001b[${COLOR_CODES[color]}m${text}\u001b[0m\n` : `${text}\n`);
  }
}

function escapeForJson(character: string): string {
  const codeUnits = character.split('').map((unit) => unit.charCodeAt(0).toString(16).padStart(4, '0'));
  return codeUnits.map((digits) => `\\u${digits}`).join('');
}
