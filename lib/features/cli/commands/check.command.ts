import type { Command } from '../command.interface.js';
import { ExitCode } from '../exit-code.js';
import type { CheckOutput } from '../json-output.interface.js';
import { type CheckResult, runChecks } from '../run-checks.js';

const RESULT_COLORS = { passed: 'green', note: 'dim', warning: 'yellow', failed: 'red' } as const;

export const checkCommand: Command<CheckOutput> = {
  name: 'check',
  summary: 'Check that the server is set up for locks, for example before a deploy',
  options: ['strict', 'fence-table', 'min-replicas', 'accept-loss-on-restart'],
  actsAsApplication: true,

  async run({ target, locks, options: { url, fenceTable, strict } }) {
    const checks = await runChecks(target, locks, { url, fenceTable });
    return {
      exitCode: getExitCode(checks, strict),
      json: { checks: checks.map(({ name, result, message }) => ({ name, result, message: message ?? null })) },
      print(output) {
        for (const { name, result, message } of checks) {
          output.printLine(`${result.padEnd(7)}  ${name}`, RESULT_COLORS[result]);
          for (const line of message === undefined ? [] : output.redact(message).split('\n'))
            output.printLine(`         ${line}`);
        }
      },
    };
  },
};

function getExitCode(checks: readonly CheckResult[], isStrict: boolean): ExitCode {
  if (checks.some(({ isUnreachable }) => isUnreachable)) return ExitCode.unreachable;
  const hasFailed = checks.some(({ result }) => result === 'failed' || (isStrict && result === 'warning'));
  return hasFailed ? ExitCode.problem : ExitCode.ok;
}
