import type { JobRow, RunView } from '../../diagnostics/survey/survey.interface.js';
import { buildJobRows } from '../../diagnostics/survey/views.js';
import type { Command } from '../command.interface.js';
import { getListingExitCode } from '../exit-code.js';
import { formatAge, getSeverityColor, NO_VALUE, printGaps } from '../format.js';
import type { JobOutput, JobsOutput } from '../json-output.interface.js';
import { toGapOutput, toIsoTime } from '../json-output.js';
import { surveyBackend } from '../read-backend.js';

const OUTCOME_SYMBOLS: Readonly<Record<RunView['outcome'], string>> = {
  completed: '+',
  failed: 'F',
  crashed: 'X',
  skipped: 's',
  missed: 'm',
  unknown: '?',
  running: '>',
};

export const jobsCommand: Command<JobsOutput> = {
  name: 'jobs',
  summary: 'List the jobs, with their next run and their last outcomes',
  options: [],

  async run(context) {
    const { scanner, error } = await surveyBackend(context, { limit: 0 });
    if (error !== undefined) throw error;
    const jobs = buildJobRows(scanner);
    const { gaps } = scanner;
    return {
      exitCode: getListingExitCode(gaps),
      json: { jobs: jobs.map(toJobOutput), gaps: gaps.map(toGapOutput) },
      print(output) {
        if (jobs.length === 0) {
          output.printLine('No job was found.');
        } else {
          const rows = jobs.map((job) => ({ cells: formatCells(job), color: getSeverityColor(job.severity) }));
          const legend = Object.entries(OUTCOME_SYMBOLS).map(([outcome, symbol]) => `${symbol} ${outcome}`);
          output.printTable(['JOB', 'SCHEDULE', 'NEXT RUN', 'LAST RUNS', 'LAST OUTCOME', 'ERROR'], rows);
          output.printLine();
          output.printLine(`Last runs, oldest first: ${legend.join(', ')}`, 'dim');
        }
        printGaps(output, gaps);
      },
    };
  },
};

function toJobOutput({ job, schedule, nextRunAt, isOverdue, runs, error }: JobRow): JobOutput {
  return {
    key: job,
    schedule,
    nextRunAt: nextRunAt === undefined ? null : toIsoTime(nextRunAt),
    isOverdue,
    runs: runs.map(({ outcome, tick, ranMs }) => ({
      outcome,
      plannedAt: tick === undefined ? null : toIsoTime(tick),
      ranMs: ranMs ?? null,
    })),
    lastError: error === undefined ? null : { description: error.text, plannedAt: toIsoTime(error.tick) },
  };
}

function formatCells(row: JobRow): string[] {
  const { job, schedule, runs, error } = row;
  return [
    job,
    schedule?.replace(/^every \d+$/, '$& ms') ?? NO_VALUE,
    formatNextRun(row),
    runs.map(({ outcome }) => OUTCOME_SYMBOLS[outcome]).join('') || NO_VALUE,
    runs.at(-1)?.outcome ?? NO_VALUE,
    error?.text ?? NO_VALUE,
  ];
}

function formatNextRun({ nextRunAt, isOverdue }: JobRow): string {
  if (nextRunAt === undefined) return NO_VALUE;
  const remainingMs = nextRunAt - Date.now();
  if (isOverdue) return `overdue by ${formatAge(-remainingMs)}`;
  return remainingMs > 0 ? `in ${formatAge(remainingMs)}` : 'due';
}
