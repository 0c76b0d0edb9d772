import { formatDuration } from '../../../errors/messages.js';
import { isCursorInFuture, LONG_RUN_MS, parseIntervalMs } from '../../../jobs/records/job-record.js';
import {
  describeFutureCursor,
  describeOutcome,
  describeScheduleConflict,
  HANGING_RUN_REMEDY,
  SHARED_NAME_REMEDY,
} from '../../../jobs/records/job.messages.js';
import { escapeText, formatAsCode, formatProcessName, formatTickTime } from '../format.js';
import { isOverdue, type JobSnapshot, type RunSnapshot } from '../job-runs.js';
import type { Snapshot } from '../snapshot.interface.js';
import type { Problem } from './rule.interface.js';

/** An unsuccessful run is a warning for this long after its end, unless a later tick has completed. */
const FAILURE_WARNING_MS = 86_400_000;
/** An unsuccessful run is reported for this long after its end, even if a later tick of the job has completed. */
const RECENT_FAILURE_MS = 300_000;
/** Older runs are ignored, so that the last failure of a job that no longer exists is not reported for months. */
const MAX_RUN_AGE_MS = 12 * 86_400_000;
/** A run is long if it lasts for `LONG_RUN_MS`, and this many times as long as each completed run that is known. */
const LONG_RUN_FACTOR = 2;

/** Finds runs that may hang, because they keep making their job skip its ticks. */
export function detectRepeatedSkips({ processes, queues, skips }: Snapshot): readonly Problem[] {
  return skips.map(({ blockingRunId, count, job, process: processInfo, since }) => {
    const startText = since === undefined ? 'an earlier run' : `the run of ${formatTickTime(since - (since % 1_000))}`;
    const locationText = processInfo === undefined ? '' : ` at ${formatProcessName(processInfo, processes)}`;
    const countText = count === 1 ? 'once' : `${count} times`;
    const reason = `${startText} is still going on${locationText}`;
    const sentence = `${formatAsCode(job)} was skipped ${countText}, because ${reason}.`;
    const problem = { kind: 'repeated-skips', severity: 'critical', job, since, sentence } as const;
    const holdsKey = queues.some(({ claim, key }) => key === job && claim !== undefined && claim === blockingRunId);
    if (!holdsKey) return { ...problem, remedy: HANGING_RUN_REMEDY };
    const remedy =
      'Look for what it waits for, such as a request without a timeout. If it hangs, free the key: the next tick ' +
      'runs, but the code of this run is not stopped. If it is only slow, schedule the job less often.';
    return { ...problem, remedy, keys: [job], isHanging: true };
  });
}

/** Finds jobs whose latest unsuccessful run has failed, was missed, or has an unknown outcome. */
export function detectUnsuccessfulRuns(snapshot: Snapshot): readonly Problem[] {
  return describeUnsuccessfulRuns(snapshot).filter(({ kind }) => kind !== 'crashed-run');
}

/** Finds jobs whose latest unsuccessful run has crashed. This is a rule of its own, so that it can come last. */
export function detectCrashedRuns(snapshot: Snapshot): readonly Problem[] {
  return describeUnsuccessfulRuns(snapshot).filter(({ kind }) => kind === 'crashed-run');
}

function describeUnsuccessfulRuns({ jobs, now, processes }: Snapshot): readonly Problem[] {
  return jobs.flatMap((jobSnapshot) => {
    const { job, lastError } = jobSnapshot;
    const run = findUnsuccessfulRun(jobSnapshot, now);
    // A replica whose clock was ahead has recorded the ticks until its own time as missed, which is the wrong cause.
    if (run === undefined || run.outcome === 'running' || isCursorInFuture(jobSnapshot, now)) return [];
    const { outcome, ranMs } = run;
    const [message, remedy] = describeOutcome({
      job: escapeText(job),
      tick: formatTickTime(run.tick),
      outcome,
      ranMs,
      replica: run.process && formatProcessName(run.process, processes),
      gap: run.gap && { firstTick: formatTickTime(run.gap.firstTick), count: run.gap.count },
    });
    const sentence = lastError?.id === run.id ? `${message} ${escapeText(lastError.text)}` : message;
    const since = run.gap?.firstTick ?? run.startedAt;
    return { kind: `${outcome}-run`, ...rateRun(jobSnapshot, run, now), job, since, sentence, remedy };
  });
}

function rateRun(job: JobSnapshot, run: RunSnapshot, now: number): Pick<Problem, 'severity' | 'agoMs'> {
  const agoMs = now - run.startedAt - (run.ranMs ?? 0);
  if (!hasCompletedLater(job, run)) return { severity: agoMs < FAILURE_WARNING_MS ? 'warning' : 'notice' };
  // Ticks that did not run are usually recorded together with the next run, so they would never be a warning.
  return run.outcome === 'missed' || run.outcome === 'unknown'
    ? { severity: 'warning', agoMs }
    : { severity: 'notice' };
}

/**
 * Returns the latest unsuccessful run of a job. A run is ignored if it ended more than
 * `RECENT_FAILURE_MS` ago and a later tick has completed.
 */
function findUnsuccessfulRun(job: JobSnapshot, now: number): RunSnapshot | undefined {
  return job.runs.find((run) => {
    const { outcome, ranMs = 0, startedAt } = run;
    if (['running', 'completed', 'skipped'].includes(outcome)) return false;
    return now - startedAt - ranMs <= (hasCompletedLater(job, run) ? RECENT_FAILURE_MS : MAX_RUN_AGE_MS);
  });
}

function hasCompletedLater({ runs }: JobSnapshot, { tick }: RunSnapshot): boolean {
  return runs.some((run) => run.outcome === 'completed' && run.tick > tick);
}

/**
 * Finds jobs whose runs alternate between applications, so that each of them gets only some ticks. A single change is
 * no problem, because an application may have been renamed.
 */
export function detectSharedJobs({ jobs, now }: Snapshot): readonly Problem[] {
  return jobs.flatMap(({ job, runs }) => {
    const applicationSequence = runs
      .flatMap(({ process: processInfo, startedAt }) =>
        now - startedAt < MAX_RUN_AGE_MS ? (processInfo?.application ?? []) : [],
      )
      .filter((application, index, all) => application !== all[index - 1]);
    const applications = [...new Set(applicationSequence)].toSorted();
    if (applications.length === applicationSequence.length) return [];
    const names = escapeText(applications.join(' and '));
    const sentence = `The applications ${names} share the ticks of ${formatAsCode(job)}.`;
    const remedy = `Each tick runs in only one of them. ${SHARED_NAME_REMEDY}`;
    return { kind: 'shared-job', severity: 'warning', job, sentence, remedy };
  });
}

/** Finds jobs whose next tick has passed without any replica running it or recording it as missed. */
export function detectOverdueJobs({ jobs, now }: Snapshot): readonly Problem[] {
  return jobs.flatMap((jobSnapshot) => {
    const { job, nextTick } = jobSnapshot;
    if (nextTick === undefined || !isOverdue(jobSnapshot, now)) return [];
    const delay = formatDuration(now - nextTick);
    const sentence = `${formatAsCode(job)} of ${formatTickTime(nextTick - (nextTick % 1_000))} is overdue by ${delay}.`;
    const cause =
      parseIntervalMs(jobSnapshot.schedule) === undefined
        ? 'No replica schedules this job. Check that one is running.'
        : 'No replica with this job has been up for a whole interval, whose timer restarts with each process. ' +
          'Check that one is running, and use `@Cron` if replicas restart that often.';
    const remedy = `${cause} If the job was removed from the code, run \`nestjs-locked remove-job\` with its key.`;
    return { kind: 'overdue-job', severity: 'warning', job, since: nextTick, sentence, remedy };
  });
}

/** Finds runs that may hang, before they have made their job skip a tick. */
export function detectLongRuns({ jobs, processes, skips }: Snapshot): readonly Problem[] {
  return jobs.flatMap(({ job, runs }) => {
    const {
      process: processInfo,
      ranMs = 0,
      startedAt,
      tick,
    } = runs.findLast(({ outcome }) => outcome === 'running') ?? {};
    const usualMs = Math.max(0, ...runs.map((run) => (run.outcome === 'completed' ? (run.ranMs ?? 0) : 0)));
    if (tick === undefined || ranMs < Math.max(LONG_RUN_MS, LONG_RUN_FACTOR * usualMs)) return [];
    if (skips.some((skip) => skip.job === job)) return [];
    const locationText = processInfo === undefined ? '' : ` on ${formatProcessName(processInfo, processes)}`;
    const usualText = usualMs === 0 ? '' : ` Its last runs took at most ${formatDuration(usualMs)}.`;
    const sentence =
      `${formatAsCode(job)} of ${formatTickTime(tick)} has been running${locationText} ` +
      `for ${formatDuration(ranMs)}.${usualText}`;
    const remedy =
      'If it hangs, restart its replica, and look for what it waited for, such as a request without a timeout. If it ' +
      'is only slow, this warning ends with the run.';
    return { kind: 'long-run', severity: 'warning', job, since: startedAt, sentence, remedy };
  });
}

/** Finds jobs that replicas run with two schedules, for example because their time zones differ. */
export function detectScheduleConflicts({ jobs, now }: Snapshot): readonly Problem[] {
  return jobs.flatMap(({ conflict, job }) => {
    if (conflict === undefined || now >= conflict.until) return [];
    const [sentence, remedy] = describeScheduleConflict(escapeText(job), conflict.schedules.map(escapeText));
    return { kind: 'schedule-conflict', severity: 'warning', job, sentence, remedy };
  });
}

/** Finds jobs that do not run, because a replica with a wrong clock has moved their cursor into the future. */
export function detectFutureCursors({ jobs, now }: Snapshot): readonly Problem[] {
  return jobs.flatMap((jobSnapshot) => {
    const { cursor, job, nextTick = cursor, schedule } = jobSnapshot;
    if (schedule === null || !isCursorInFuture(jobSnapshot, now)) return [];
    const [sentence, remedy] = describeFutureCursor(escapeText(job), formatTickTime(nextTick));
    return { kind: 'future-cursor', severity: 'warning', job, sentence, remedy };
  });
}
