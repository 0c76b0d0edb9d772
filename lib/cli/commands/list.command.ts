import { formatCount } from '../../survey/format.js';
import { buildKeyRows } from '../../survey/views.js';
import type { Command } from '../command.interface.js';
import { getListingExitCode } from '../exit-code.js';
import { formatAge, formatCallerView, getSeverityColor, NO_VALUE, printGaps } from '../format.js';
import { surveyBackend } from '../read-backend.js';

export const listCommand: Command = {
  name: 'list',
  argument: { name: 'START', isRequired: false },
  summary: 'List the locked keys, or those that begin with START',
  options: ['limit'],

  async run(context) {
    const { argument: prefix, options } = context;
    const { scanner, error } = await surveyBackend(context, { prefix });
    if (error !== undefined) throw error;
    const { rows, matching } = buildKeyRows(scanner, prefix, options.limit);
    const { gaps } = scanner;
    return {
      exitCode: getListingExitCode(gaps),
      json: { keys: rows, matching, gaps },
      print(output) {
        const tableRows = rows.map(({ key, holder, waiters, refused, severity }) => ({
          cells: [
            key,
            holder === undefined ? NO_VALUE : formatCallerView(holder),
            formatAge(holder?.durationMs),
            String(waiters),
            String(refused),
            severity ?? NO_VALUE,
          ],
          color: getSeverityColor(severity),
        }));
        if (rows.length === 0) output.printLine('No locked key was found.');
        else output.printTable(['KEY', 'HELD BY', 'FOR', 'WAITING', 'REFUSED', 'FINDING'], tableRows);
        if (matching > rows.length) {
          output.printLine(`${formatCount(matching - rows.length, 'more key')}. Raise --limit to see more.`);
        }
        printGaps(output, gaps);
      },
    };
  },
};
