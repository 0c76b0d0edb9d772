import type { TickOutcome } from '../../../core/api/lock-event.interface.js';
import { formatDuration } from '../../../errors/messages.js';

/** What to do about two jobs that have the same name by accident. */
const SHARED_NAME_REMEDY =
  'If these are different jobs, give one of them another key, or give each application its own prefix in the backend.';

/** What to do about a job that runs in several applications. Used by the log and the lock dashboard. */
export const SHARED_JOB_REMEDY =
  `${SHARED_NAME_REMEDY} If the applications share the job on purpose, set the option \`application\` of LockModule ` +
  'to the same name in all of them.';

/** What to do about a run that keeps causing skips. Used by the log and the lock dashboard. */
export const HANGING_RUN_REMEDY =
  'If it hangs, restart its replica, and look for what it waited for, such as a request without a timeout. ' +
  'If it is only slow, schedule the job less often.';

/** Returns the warning for a job whose record has no room for all of its runs. */
export function describeHangingRuns(job: string, count: number): string {
  return (
    `${count} runs of \`${job}\` have not ended, some of them for minutes. Further runs start, but a crash of an old ` +
    'one may not be reported. Look for what the runs wait for, such as a request without a timeout.'
  );
}

interface OutcomeDetails {
  readonly job: string;
  /** The planned time, formatted for display. */
  readonly tick: string;
  readonly outcome: TickOutcome;
  readonly ranMs: number | undefined;
  /** The name of the replica that ran the tick. */
  readonly replica: string | undefined;
  /** Set if the outcome is that of several consecutive ticks. `tick` is then the last of them. */
  readonly gap?: { readonly firstTick: string; readonly count: number } | undefined;
}

/** Returns two texts: what went wrong with a tick, and what to do about it. Used by the log and the lock dashboard. */
export function describeOutcome({
  job,
  tick,
  outcome,
  ranMs,
  replica,
  gap,
}: OutcomeDetails): readonly [message: string, remedy: string] {
  const run = formatRunName(job, tick);
  const durationText = ranMs === undefined ? '' : ` after ${formatDuration(ranMs)}`;
  const gapText = gap && `from ${gap.firstTick} to ${tick} (${gap.count} ticks)`;
  switch (outcome) {
    case 'crashed':
      return [
        `${run} crashed with ${replica ?? 'its replica'}${durationText}.`,
        'The replica has crashed, was stopped, or has been silent for 30 s. Check what the run has left half done. ' +
          'The run is not repeated. If a deployment has stopped it, increase drainMs.',
      ];
    case 'missed':
      return [
        gapText ? `\`${job}\` ran on no replica ${gapText}.` : `${run} ran on no replica.`,
        'No replica was running, or the backend did not answer in time. Do its work by hand. After an outage, only ' +
          'the latest tick runs, and only within catchUpMs.',
      ];
    case 'failed':
      return [
        `${run} failed${replica ? ` on ${replica}` : ''}${durationText}.`,
        'The log of that replica has the error.',
      ];
    default:
      return [
        `It is not known whether ${gapText ? `\`${job}\` ran ${gapText}` : `${run} ran`}.`,
        "The backend has lost the job's record, for example in a restart or a failover. Nothing is repeated, so " +
          'check whether the work is done.',
      ];
  }
}

/** Returns the log message for a tick that is overdue during a backend outage, while its outcome is not known yet. */
export function describeOverdueTick(job: string, tick: string): string {
  return (
    `${formatRunName(job, tick)} is overdue, because the backend does not answer. This replica keeps ` +
    'asking, and reports the tick as missed unless another one has run it.'
  );
}

/** Returns the warning for a job whose record is also written by another application. */
export function describeOtherApplication(job: string, own: string, other: string): string {
  return (
    `\`${job}\` of ${own} shares its ticks with a job of ${other}, so each tick runs in only one of the two ` +
    `applications. ${SHARED_JOB_REMEDY}`
  );
}

/** Returns the warning and its remedy for a job that replicas keep running with two schedules. */
export function describeScheduleConflict(job: string, [first, second]: readonly string[]): readonly [string, string] {
  return [
    `\`${job}\` has run with the schedule "${first}" on one replica, and with "${second}" on another.`,
    'That is more often than either schedule says. Unless you have just changed it, give all replicas the same ' +
      `schedule and timeZone. ${SHARED_NAME_REMEDY}`,
  ];
}

/** Returns the warning and its remedy for a job whose cursor is far in the future. */
export function describeFutureCursor(job: string, cursor: string): readonly [string, string] {
  return [
    `\`${job}\` does not run until ${cursor}, because a replica whose clock was ahead has accounted for its ticks.`,
    'Check the clocks of the replicas. To run the job earlier, give it another key.',
  ];
}

function formatRunName(job: string, tick: string): string {
  return `\`${job}\` of ${tick === 'start' ? 'the start' : tick}`;
}
