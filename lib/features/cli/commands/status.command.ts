import { type Outcome, OUTCOMES } from '../../diagnostics/reports/operation-report.js';
import type { Finding, OperationRow } from '../../diagnostics/survey/survey.interface.js';
import { buildOperationRows, buildVerdict } from '../../diagnostics/survey/views.js';
import type { Command } from '../command.interface.js';
import { ExitCode } from '../exit-code.js';
import { formatAge, formatTime, getSeverityColor, printGaps } from '../format.js';
import type { FindingOutput, StatusOutput } from '../json-output.interface.js';
import { toGapOutput, toIsoTime } from '../json-output.js';
import type { Output } from '../output.js';
import { surveyBackend } from '../read-backend.js';

const STATES = {
  critical: { exitCode: ExitCode.problem, color: 'red' },
  warning: { exitCode: ExitCode.problem, color: 'yellow' },
  incomplete: { exitCode: ExitCode.incomplete, color: undefined },
  ok: { exitCode: ExitCode.ok, color: 'green' },
} as const;

const HEADINGS: Record<Outcome, string> = {
  ran: 'RAN',
  busy: 'BUSY',
  timedOut: 'TIMED OUT',
  lost: 'LOST',
  failed: 'LOCK FAILED',
};

export const statusCommand: Command<StatusOutput> = {
  name: 'status',
  summary: 'Say what is wrong, as the dashboard does',
  options: [],

  async run(context) {
    const { scanner, error } = await surveyBackend(context, { needsVerdict: true });
    const verdict = buildVerdict([scanner]);
    // Without an answer from the backend, the counts would be old, or zeros that nobody has measured.
    const operations = error === undefined ? buildOperationRows([scanner]) : [];
    const { exitCode, color } = STATES[verdict.state];
    return {
      exitCode: error === undefined ? exitCode : ExitCode.unreachable,
      json: {
        state: verdict.state,
        headline: verdict.headline,
        findings: verdict.findings.map(toFindingOutput),
        operations: operations.map(({ operation, severity, totals }) => ({
          operation,
          severity: severity ?? null,
          ...totals,
        })),
        gaps: verdict.gaps.map(toGapOutput),
        error: error && { code: error.code, message: error.message },
      },
      print(output) {
        output.printLine(verdict.headline, color);
        for (const { severity, since, sentence, remedy } of verdict.findings) {
          const age = formatAge(Date.now() - since);
          output.printLine();
          output.printLine(`${severity.toUpperCase()} since ${formatTime(since)} (${age})`, getSeverityColor(severity));
          output.printLine(`  ${sentence}`);
          output.printLine(`  ${remedy}`);
        }
        printOperations(output, operations);
        printGaps(output, verdict.gaps);
      },
    };
  },
};

function printOperations(output: Output, operations: readonly OperationRow[]): void {
  if (operations.length === 0) return;
  output.printLine();
  output.printLine('Calls of the last five minutes:');
  output.printTable(
    ['OPERATION', ...OUTCOMES.map((outcome) => HEADINGS[outcome])],
    operations.map(({ operation, severity, totals }) => ({
      cells: [operation, ...OUTCOMES.map((outcome) => String(totals[outcome]))],
      color: getSeverityColor(severity),
    })),
  );
  const described = operations.find(({ description }) => description !== undefined);
  if (described !== undefined)
    output.printLine(`A row such as "${described.operation}" counts ${described.description}.`);
}

function toFindingOutput({
  id,
  kind,
  severity,
  since,
  sentence,
  remedy,
  keys,
  job,
  operation,
}: Finding): FindingOutput {
  return {
    id,
    kind,
    severity,
    since: toIsoTime(since),
    sentence,
    remedy,
    keys,
    job: job ?? null,
    operation: operation ?? null,
  };
}
