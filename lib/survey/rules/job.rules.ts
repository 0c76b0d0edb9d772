import { formatDuration } from '../../errors/messages.js';
import { describeOutcome, HANGING_RUN_REMEDY, SHARED_NAME_REMEDY } from '../../job-records/job.messages.js';
import { escapeText, formatAsCode, formatProcessName, formatTickTime } from '../format.js';
import { isOverdue, type JobSnapshot, OVERDUE_LIFETIME_MS, type RunSnapshot } from '../job-runs.js';
import type { Snapshot } from '../snapshot.interface.js';
import type { Problem } from './rule.interface.js';

/** An unsuccessful run is reported for this long after its end, even if a later tick of the job has completed. */
const RECENT_FAILURE_MS = 300_000;
/** Older runs are ignored, so that the last failure of a job that no longer exists is not reported for months. */
const MAX_RUN_AGE_MS = 12 * 86_400_000;
/** An overdue job is a warning for this long, even if other jobs run. */
const OVERDUE_WARNING_MS = 3_600_000;

/** Finds runs that may hang, because they keep making their job skip its ticks. */
export function detectRepeatedSkips({ processes, queues, skips }: Snapshot): readonly Problem[] {
  return skips.map(({ blockingRunId, count, job, owner, since }) => {
    const startText = since === undefined ? 'an earlier run' : `the run of ${formatTickTime(since - (since % 1_000))}`;
    const locationText = owner === undefined ? '' : ` at ${formatProcessName(owner, processes)}`;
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
    if (run === undefined || run.outcome === 'running') return [];
    const { outcome, ranMs } = run;
    const [message, remedy] = describeOutcome({
      job: escapeText(job),
      tick: formatTickTime(run.tick),
      outcome,
      ranMs,
      replica: run.owner && formatProcessName(run.owner, processes),
      gap: run.gap && { firstTick: formatTickTime(run.gap.firstTick), count: run.gap.count },
    });
    const sentence = lastError?.id === run.id ? `${message} ${escapeText(lastError.text)}` : message;
    const severity = outcome === 'crashed' && hasCompletedLater(jobSnapshot, run) ? 'notice' : 'warning';
    return { kind: `${outcome}-run`, severity, job, since: run.gap?.firstTick ?? run.startedAt, sentence, remedy };
  });
}

/**
 * Returns the latest unsuccessful run of a job. A run is ignored if it was retried. It is also ignored if it ended
 * more than `RECENT_FAILURE_MS` ago and a later tick has completed.
 */
function findUnsuccessfulRun(job: JobSnapshot, now: number): RunSnapshot | undefined {
  return job.runs.find((run) => {
    const { attempt, outcome, ranMs = 0, startedAt, tick } = run;
    if (['running', 'completed', 'skipped'].includes(outcome)) return false;
    const wasRetried = job.runs.some((other) => other.tick === tick && other.attempt > attempt);
    return !wasRetried && now - startedAt - ranMs <= (hasCompletedLater(job, run) ? RECENT_FAILURE_MS : MAX_RUN_AGE_MS);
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
      .flatMap(({ owner, startedAt }) => (now - startedAt < MAX_RUN_AGE_MS ? (owner?.application ?? []) : []))
      .filter((application, index, all) => application !== all[index - 1]);
    const applications = [...new Set(applicationSequence)].toSorted();
    if (applications.length === applicationSequence.length) return [];
    const names = escapeText(applications.join(' and '));
    const sentence = `The applications ${names} share the ticks of ${formatAsCode(job)}.`;
    const remedy = `Each tick runs in only one of them. ${SHARED_NAME_REMEDY}`;
    return { kind: 'shared-job', severity: 'warning', job, sentence, remedy };
  });
}

/**
 * Finds jobs whose next tick has passed without any replica running it or recording it as missed. It becomes a notice
 * after an hour if another job has had a tick since, because the job was then probably removed from the code.
 */
export function detectOverdueJobs({ jobs, now }: Snapshot): readonly Problem[] {
  return jobs.flatMap((jobSnapshot) => {
    const { job, nextTick } = jobSnapshot;
    if (nextTick === undefined || !isOverdue(jobSnapshot, now) || now - nextTick > OVERDUE_LIFETIME_MS) return [];
    const delay = formatDuration(now - nextTick);
    const sentence = `${formatAsCode(job)} of ${formatTickTime(nextTick)} is overdue by ${delay}.`;
    const remedy =
      'No replica schedules this job. Check that one is running, unless the job was removed from the code.';
    const hasLaterTick = jobs.some(({ runs }) => runs.some(({ tick }) => tick >= nextTick));
    const severity = hasLaterTick && now - nextTick > OVERDUE_WARNING_MS ? 'notice' : 'warning';
    return { kind: 'overdue-job', severity, job, since: nextTick, sentence, remedy };
  });
}
