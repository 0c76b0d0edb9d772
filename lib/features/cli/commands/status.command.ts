import { formatCount } from '../../diagnostics/survey/format.js';
import type { Finding } from '../../diagnostics/survey/survey.interface.js';
import { buildFigures, buildVerdict } from '../../diagnostics/survey/views.js';
import type { Command } from '../command.interface.js';
import { ExitCode } from '../exit-code.js';
import { formatAge, formatTime, getSeverityColor, printGaps } from '../format.js';
import type { FindingOutput, StatusOutput } from '../json-output.interface.js';
import { toGapOutput, toIsoTime } from '../json-output.js';
import { surveyBackend } from '../read-backend.js';

const STATES = {
  critical: { exitCode: ExitCode.problem, color: 'red' },
  warning: { exitCode: ExitCode.problem, color: 'yellow' },
  incomplete: { exitCode: ExitCode.incomplete, color: undefined },
  ok: { exitCode: ExitCode.ok, color: 'green' },
} as const;

export const statusCommand: Command<StatusOutput> = {
  name: 'status',
  summary: 'Say what is wrong, as the dashboard does',
  options: [],

  async run(context) {
    const { scanner, error } = await surveyBackend(context, { needsVerdict: true });
    const verdict = buildVerdict([scanner]);
    const figures = buildFigures([scanner]);
    const { exitCode, color } = STATES[verdict.state];
    return {
      exitCode: error === undefined ? exitCode : ExitCode.unreachable,
      json: {
        state: verdict.state,
        headline: verdict.headline,
        findings: verdict.findings.map(toFindingOutput),
        gaps: verdict.gaps.map(toGapOutput),
        error: error && { code: error.code, message: error.message },
      },
      print(output) {
        const { held, waiting, refused, failed, lost } = figures;
        output.printLine(verdict.headline, color);
        // Without an answer from the backend, the figures would be zeros that nobody has measured.
        if (error === undefined) {
          output.printLine(
            `Now: ${formatCount(held.value, 'key')} held, ${formatCount(waiting.value, 'caller')} waiting. ` +
              `Last 5 minutes: ${formatCount(refused.value, 'call')} refused, ${formatCount(failed.value, 'call')} ` +
              `failed, ${formatCount(lost.value, 'lock')} lost.`,
          );
        }
        for (const { severity, since, sentence, remedy } of verdict.findings) {
          const age = formatAge(Date.now() - since);
          output.printLine();
          output.printLine(`${severity.toUpperCase()} since ${formatTime(since)} (${age})`, getSeverityColor(severity));
          output.printLine(`  ${sentence}`);
          output.printLine(`  ${remedy}`);
        }
        printGaps(output, verdict.gaps);
      },
    };
  },
};

function toFindingOutput({ id, kind, severity, since, sentence, remedy, keys, job }: Finding): FindingOutput {
  return { id, kind, severity, since: toIsoTime(since), sentence, remedy, keys, job: job ?? null };
}
