import type { Command } from './command.interface.js';
import { COMMANDS } from './commands/index.js';
import { COMMON_OPTIONS, OPTIONS } from './options.js';

const FIRST_COLUMN_WIDTH = 26;

const URLS = `URLs:
  redis://host:6379   postgres://host/database   mysql://host/database   mongodb://host/database
  zookeeper://a:2181,b:2181   etcd://a:2379,b:2379   sqlite:/path/to/file`;

const EXIT_CODES = `Exit codes:
  0  The command has succeeded, and status or check found no problem
  1  status found a problem, a check failed, or release or remove-job changed nothing
  2  The arguments or the configuration are wrong, or the driver is missing
  3  The backend does not answer, or refuses the request
  4  status found no problem, but could not check everything, or a listing is incomplete`;

/** Returns the help of one command, or else the list of all commands. */
export function formatHelp(command: Command | undefined): string {
  const options = [...(command?.options ?? []), ...COMMON_OPTIONS].map((name) => OPTIONS[name]);
  const commandRows = COMMANDS.map((each) => formatRow(formatUsage(each), each.summary));
  return [
    `Usage: nestjs-locked ${command === undefined ? 'COMMAND' : formatUsage(command)} [options]`,
    command === undefined ? ['Commands:', ...commandRows].join('\n') : `${command.summary}.`,
    ['Options:', ...options.map(({ usage, help }) => formatRow(usage, help))].join('\n'),
    URLS,
    EXIT_CODES,
  ].join('\n\n');
}

function formatUsage({ name, argument }: Command): string {
  if (argument === undefined) return name;
  return argument.isRequired ? `${name} ${argument.name}` : `${name} [${argument.name}]`;
}

function formatRow(term: string, text: string): string {
  return `  ${term.padEnd(FIRST_COLUMN_WIDTH)}${text}`;
}
