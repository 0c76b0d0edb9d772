#!/usr/bin/env node
// The entry point of `npx nestjs-locked`. Only this file uses the process; the commands get what they need from it.
import { ExitCode } from './exit-code.js';
import { Output, type Terminal } from './output.js';
import { runCli } from './run-cli.js';

const argv = process.argv.slice(2);
const { env, stdin, stdout, stderr } = process;
const terminal: Terminal = { env, stdin, stdout, stderr };
const output = new Output(argv, terminal);

// A reader such as `head` may close the pipe early, which does not change the result of the command.
for (const stream of [stdout, stderr]) stream.on('error', () => undefined);
// Node.js would print warnings and uncaught errors as they are, and those of a driver may contain the URL.
process.removeAllListeners('warning');
process.on('warning', ({ message }) => output.printNote(`Warning: ${output.redact(message)}`));
process.on('uncaughtException', (error) => {
  output.printError(error);
  void exit(ExitCode.usage);
});

void runCli(argv, terminal).then(exit);

/** Ends the process when its output has been written, even if a driver still has an open connection. */
async function exit(code: number): Promise<void> {
  await Promise.all([stdout, stderr].map((stream) => new Promise((resolve) => stream.write('', resolve))));
  process.exit(code);
}
