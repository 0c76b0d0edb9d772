import { parseArgs } from 'node:util';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { VERSION } from '../../utils/version.js';
import type { Command } from './command.interface.js';
import { COMMANDS } from './commands/index.js';
import { formatHelp } from './format-help.js';
import { COMMON_OPTIONS, type Environment, OPTIONS, type Options } from './options.js';

const DEFAULT_TIMEOUT_SECONDS = 45;
/** One day. A timer fires at once if its delay is too large. */
const MAX_TIMEOUT_SECONDS = 86_400;
const DEFAULT_LIMIT = 200;

/** A command with everything that it was given. */
export interface ParsedCommand {
  readonly command: Command;
  readonly argument: string;
  readonly options: Options;
}

/**
 * Returns the command to run, or the text to print for `--help` and `--version`.
 *
 * @throws LockConfigError if the arguments are invalid. The message never repeats a value, which may be a password.
 */
export function parseArguments(argv: readonly string[], env: Environment): ParsedCommand | string {
  const { values, positionals } = parseStrictly(argv);
  const [name, ...commandArguments] = positionals;
  const command = COMMANDS.find((candidate) => candidate.name === name);
  if (values.version) return VERSION;
  if (values.help || name === 'help') return formatHelp(command);
  if (command === undefined) {
    const names = COMMANDS.map((candidate) => candidate.name).join(', ');
    throw createUsageError(`${name === undefined ? 'No command was given' : 'Unknown command'}. Use one of ${names}.`);
  }

  const allowedOptions: readonly string[] = [...COMMON_OPTIONS, ...command.options];
  const foreignOption = Object.keys(values).find((option) => !allowedOptions.includes(option));
  if (foreignOption !== undefined) throw createUsageError(`${command.name} has no option --${foreignOption}.`);
  const [argument = ''] = commandArguments;
  if (commandArguments.length > (command.argument === undefined ? 0 : 1)) {
    throw createUsageError(`${command.name} takes ${command.argument === undefined ? 'no' : 'only one'} argument.`);
  }
  if (command.argument?.isRequired && argument === '') {
    throw createUsageError(`${command.name} needs a ${command.argument.name}.`);
  }

  const url = values.url ?? env.NESTJS_LOCKED_URL;
  if (!url) throw createUsageError('No backend was given. Pass --url, or set NESTJS_LOCKED_URL.');
  const timeoutSeconds = Number(values.timeout ?? DEFAULT_TIMEOUT_SECONDS);
  if (!(timeoutSeconds > 0 && timeoutSeconds <= MAX_TIMEOUT_SECONDS)) {
    throw createUsageError(`--timeout must be a number of seconds, above 0 and at most ${MAX_TIMEOUT_SECONDS}.`);
  }
  const limit = Number(values.limit ?? DEFAULT_LIMIT);
  if (!Number.isSafeInteger(limit) || limit < 1) throw createUsageError('--limit must be a whole number above 0.');
  const redisClient = values['redis-client'] ?? (env.NESTJS_LOCKED_REDIS_CLIENT || undefined);
  if (redisClient !== undefined && redisClient !== 'cluster' && redisClient !== 'standalone') {
    throw createUsageError('--redis-client must be cluster or standalone.');
  }
  if (!/^\d{1,3}$/.test(values['min-replicas'] ?? '0'))
    throw createUsageError('--min-replicas must be a whole number.');
  const options: Options = {
    url,
    // An empty variable counts as not set, because deployment templates often define all variables.
    prefix: values.prefix ?? (env.NESTJS_LOCKED_PREFIX || undefined),
    table: values.table ?? (env.NESTJS_LOCKED_TABLE || undefined),
    database: values.database ?? (env.NESTJS_LOCKED_DATABASE || undefined),
    redisClient,
    timeoutMs: timeoutSeconds * 1_000,
    limit,
    claim: values.claim,
    yes: values.yes ?? false,
    strict: values.strict ?? false,
    fenceTable: values['fence-table'],
    minReplicas: values['min-replicas'] === undefined ? undefined : Number(values['min-replicas']),
    acceptLossOnRestart: values['accept-loss-on-restart'],
  };
  return { command, argument, options };
}

function parseStrictly(argv: readonly string[]) {
  const config = { args: [...argv], options: OPTIONS, allowPositionals: true } as const;
  // The error of `parseArgs` for an unknown option repeats it, even if it is a URL with a missing space before it.
  for (const token of parseArgs({ ...config, strict: false, tokens: true }).tokens) {
    if (token.kind !== 'option' || Object.hasOwn(OPTIONS, token.name)) continue;
    const name = /^--[a-z-]{1,20}$/.test(token.rawName) ? ` ${token.rawName}` : '';
    throw createUsageError(`Unknown option${name}. Put -- before a key that starts with a dash.`);
  }
  try {
    return parseArgs(config);
  } catch (error) {
    // The remaining errors are about a missing or unexpected value, and name only the option.
    throw error instanceof Error ? createUsageError(error.message) : error;
  }
}

function createUsageError(message: string): LockConfigError {
  return new LockConfigError(`${message}\nRun nestjs-locked --help to see all commands and options.`);
}
