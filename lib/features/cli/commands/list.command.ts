import { formatCount } from '../../diagnostics/survey/format.js';
import type { LockScanner } from '../../diagnostics/survey/lock-scanner.js';
import { DEFAULT_KEY_LIMIT } from '../../diagnostics/survey/survey-once.js';
import type { Gap, KeyRow } from '../../diagnostics/survey/survey.interface.js';
import { buildKeyRows } from '../../diagnostics/survey/views.js';
import type { Command } from '../command.interface.js';
import { getListingExitCode } from '../exit-code.js';
import { formatAge, formatCallerView, getSeverityColor, NO_VALUE, printGaps } from '../format.js';
import type { ListOutput, LockOutput } from '../json-output.interface.js';
import { toClaimOutput, toGapOutput } from '../json-output.js';
import { surveyBackend } from '../read-backend.js';

export const listCommand: Command<ListOutput> = {
  name: 'list',
  argument: { name: 'START', isRequired: false },
  summary: 'List the locked keys, or those that begin with START',
  options: ['limit'],

  async run(context) {
    const { argument: prefix, options } = context;
    const { scanner, error } = await surveyBackend(context, {
      prefix,
      limit: Math.max(options.limit, DEFAULT_KEY_LIMIT),
    });
    if (error !== undefined) throw error;
    const { rows, matching } = buildKeyRows(scanner, prefix, options.limit);
    const { isTruncated, keys } = scanner.keyList;
    const sentence = `Only ${formatCount(keys.length, 'key')} were listed. Pass the beginning of a key to see the others.`;
    const gaps: readonly Gap[] = isTruncated ? [...scanner.gaps, { kind: 'too-many-keys', sentence }] : scanner.gaps;
    return {
      exitCode: getListingExitCode(gaps),
      json: { locks: rows.map((row) => toLockOutput(row, scanner)), lockCount: matching, gaps: gaps.map(toGapOutput) },
      print(output) {
        const tableRows = rows.map(({ key, holder, holderCount, isShared, waiters, refused, timedOut, severity }) => ({
          cells: [
            key,
            holder === undefined ? NO_VALUE : formatCallerView(holder),
            formatAge(holder?.durationMs),
            holder === undefined ? NO_VALUE : `${holderCount}${isShared ? '+' : ''}`,
            String(waiters),
            String(refused - timedOut),
            String(timedOut),
            severity ?? NO_VALUE,
          ],
          color: getSeverityColor(severity),
        }));
        if (rows.length === 0) output.printLine('No locked key was found.');
        else
          output.printTable(['KEY', 'HELD BY', 'FOR', 'HOLDERS', 'WAITING', 'BUSY', 'TIMED OUT', 'FINDING'], tableRows);
        if (matching > rows.length) {
          output.printLine(`${formatCount(matching - rows.length, 'more key')}. Raise --limit to see more.`);
        }
        printGaps(output, gaps);
      },
    };
  },
};

function toLockOutput(
  { key, holder, holderCount, waiters, refused, severity }: KeyRow,
  { queues }: LockScanner,
): LockOutput {
  const claim = queues.get(key)?.holders[0];
  return {
    key,
    holder: claim === undefined ? null : toClaimOutput(claim),
    heldMs: holder?.durationMs ?? null,
    holderCount,
    waiterCount: waiters,
    refusalCount: refused,
    severity: severity ?? null,
  };
}
