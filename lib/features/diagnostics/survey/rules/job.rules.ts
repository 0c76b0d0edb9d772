import { formatDuration } from '../../../../errors/messages.js';
import { DAY_MS } from '../../../../utils/time-units.js';
import { BLOCKING_WARNING_MS, isCursorInFuture, parseIntervalMs } from '../../../jobs/records/job-record.js';
import {
  describeFutureCursor,
  describeOutcome,
  describeScheduleConflict,
  HANGING_RUN_REMEDY,
  SHARED_JOB_REMEDY,
} from '../../../jobs/records/job.messages.js';
import { escapeText, formatAsCode, formatProcessName, formatTickTime } from '../format.js';
import { isOverdue, type JobSnapshot, type RunSnapshot } from '../job-runs.js';
import type { Snapshot } from '../snapshot.interface.js';
import type { Problem } from './rule.interface.js';

/** An unsuccessful run is a warning for this long after its end, unless a later tick has completed. */
const FAILURE_WARNING_MS = DAY_MS;
/** An unsuccessful run is reported for this long after its end, even if a later tick of the job has completed. */
const RECENT_FAILURE_MS = 300_000;
/** Older runs are ignored, so that the last failure of a job that no longer exists is not reported for months. */
const MAX_RUN_AGE_MS = 12 * DAY_MS;
/** A run that blocks nothing is long after this time. */
const LONG_RUN_MS = 3_600_000;
/** A run may hang only if it lasts this many times as long as each completed run that is known. */
const LONG_RUN_FACTOR = 2;
/** What the title of a finding says about a run with this outcome. */
const OUTCOME_TEXTS = new Map([
  ['failed', 'has failed'],
  ['crashed', 'has crashed with its replica'],
  ['missed', 'ran on no replica'],
]);

/** Finds runs that make their job skip its ticks. That is what the job asked for, unless the run may hang. */
export function detectRepeatedSkips({ jobs, now, processes, queues, skips }: Snapshot): readonly Problem[] {
  return skips.map(({ blockingRunId, count, job, key, process: processInfo, since }) => {
    const locationText = processInfo === undefined ? '' : ` at ${formatProcessName(processInfo, processes)}`;
    const countText = count === 1 ? 'once' : `${count} times`;
    const reason = `an earlier run is still going on${locationText}`;
    const title = `${formatAsCode(job)} was skipped ${countText}`;
    const sentence = `${title}, because ${reason}.`;
    const usualMs = getUsualRunMs(jobs.find((each) => each.job === job)?.runs ?? []);
    const mayHang = now - since >= Math.max(BLOCKING_WARNING_MS, LONG_RUN_FACTOR * usualMs);
    const problem = {
      kind: 'repeated-skips',
      severity: mayHang ? 'warning' : 'notice',
      job,
      since,
      title,
      sentence,
    } as const;
    if (!mayHang) return { ...problem, keys: [key], remedy: 'If its runs take this long, nothing needs to be done.' };
    const holdsKey = queues.some(
      (queue) => queue.key === key && queue.claim !== undefined && queue.claim === blockingRunId,
    );
    if (!holdsKey) return { ...problem, remedy: HANGING_RUN_REMEDY };
    const remedy =
      'Look for what it waits for, such as a request without a timeout. If it hangs, free the key: the next tick ' +
      'runs, but the code of this run is not stopped. If it is only slow, schedule the job less often.';
    return { ...problem, remedy, keys: [key], isHanging: true };
  });
}

/** Finds jobs whose latest unsuccessful run has failed, has crashed, was missed, or has an unknown outcome. */
export function detectUnsuccessfulRuns({ jobs, now, processes }: Snapshot): readonly Problem[] {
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
    const title = `A run of ${formatAsCode(job)} ${OUTCOME_TEXTS.get(outcome) ?? 'has an unknown outcome'}`;
    const sentence = lastError?.id === run.id ? `${message} ${escapeText(lastError.text)}` : message;
    const since = run.gap?.firstTick ?? run.startedAt;
    return { kind: `${outcome}-run`, ...rateRun(jobSnapshot, run, now), job, since, title, sentence, remedy };
  });
}

function getUsualRunMs(runs: readonly RunSnapshot[]): number {
  return Math.max(0, ...runs.map((run) => (run.outcome === 'completed' ? (run.ranMs ?? 0) : 0)));
}

function rateRun(job: JobSnapshot, run: RunSnapshot, now: number): Pick<Problem, 'severity' | 'agoMs'> {
  const agoMs = now - run.startedAt - (run.ranMs ?? 0);
  if (!hasCompletedLater(job, run)) return { severity: agoMs < FAILURE_WARNING_MS ? 'warning' : 'notice' };
  // After a later success, it is an event like any other. Otherwise, a job that fails every other tick would look calm.
  return { severity: 'warning', agoMs };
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
    const title = `Several applications share the ticks of ${formatAsCode(job)}`;
    const sentence = `The applications ${names} share the ticks of ${formatAsCode(job)}.`;
    const remedy = `Each tick runs in only one of them. ${SHARED_JOB_REMEDY}`;
    return { kind: 'shared-job', severity: 'warning', job, title, sentence, remedy };
  });
}

/** Finds jobs whose next tick has passed without any replica running it or recording it as missed. */
export function detectOverdueJobs({ jobs, now }: Snapshot): readonly Problem[] {
  return jobs.flatMap((jobSnapshot) => {
    const { job, nextTick } = jobSnapshot;
    if (nextTick === undefined || !isOverdue(jobSnapshot, now)) return [];
    const delay = formatDuration(now - nextTick);
    const title = `${formatAsCode(job)} is overdue by ${delay}`;
    const sentence = `${formatAsCode(job)} of ${formatTickTime(nextTick - (nextTick % 1_000))} is overdue by ${delay}.`;
    const cause =
      parseIntervalMs(jobSnapshot.schedule) === undefined
        ? 'No replica schedules this job. Check that one is running.'
        : 'No replica with this job has been up for a whole interval, whose timer restarts with each process. ' +
          'Check that one is running, and use `@Cron` if replicas restart that often.';
    const remedy = `${cause} If the job was removed from the code, run \`nestjs-locked remove-job\` with its key.`;
    return { kind: 'overdue-job', severity: 'warning', job, since: nextTick, title, sentence, remedy };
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
    const usualMs = getUsualRunMs(runs);
    if (tick === undefined || ranMs < Math.max(LONG_RUN_MS, LONG_RUN_FACTOR * usualMs)) return [];
    if (skips.some((skip) => skip.job === job)) return [];
    const locationText = processInfo === undefined ? '' : ` on ${formatProcessName(processInfo, processes)}`;
    const usualText = usualMs === 0 ? '' : ` Its last runs took at most ${formatDuration(usualMs)}.`;
    const title = `${formatAsCode(job)} has been running for ${formatDuration(ranMs)}`;
    const sentence =
      `${formatAsCode(job)} of ${formatTickTime(tick)} has been running${locationText} ` +
      `for ${formatDuration(ranMs)}.${usualText}`;
    const remedy =
      'If it hangs, restart its replica, and look for what it waited for, such as a request without a timeout. If it ' +
      'is only slow, this warning ends with the run.';
    return { kind: 'long-run', severity: 'warning', job, since: startedAt, title, sentence, remedy };
  });
}

/** Finds jobs that replicas run with two schedules, for example because their time zones differ. */
export function detectScheduleConflicts({ jobs, now }: Snapshot): readonly Problem[] {
  return jobs.flatMap(({ conflict, job }) => {
    if (conflict === undefined || now >= conflict.until) return [];
    const [sentence, remedy] = describeScheduleConflict(escapeText(job), conflict.schedules.map(escapeText));
    const title = `${formatAsCode(job)} runs with two schedules`;
    return { kind: 'schedule-conflict', severity: 'warning', job, title, sentence, remedy };
  });
}

/** Finds jobs that do not run, because a replica with a wrong clock has moved their cursor into the future. */
export function detectFutureCursors({ jobs, now }: Snapshot): readonly Problem[] {
  return jobs.flatMap((jobSnapshot) => {
    const { cursor, job, nextTick = cursor, schedule } = jobSnapshot;
    if (schedule === null || !isCursorInFuture(jobSnapshot, now)) return [];
    const [sentence, remedy] = describeFutureCursor(escapeText(job), formatTickTime(nextTick));
    const title = `${formatAsCode(job)} does not run, because a clock was ahead`;
    return { kind: 'future-cursor', severity: 'warning', job, title, sentence, remedy };
  });
}
