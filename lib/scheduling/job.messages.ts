import { formatDuration } from '../errors/messages.js';
import type { TickOutcome } from '../core/lock-event.interface.js';

interface OutcomeDetails {
  readonly job: string;
  /** The planned time, formatted for display. */
  readonly tick: string;
  readonly outcome: TickOutcome;
  readonly ranMs: number | undefined;
  /** The name of the replica that ran the tick. */
  readonly replica: string | undefined;
}

/** Returns two texts: what went wrong with a tick, and what to do about it. Used by the log and the lock dashboard. */
export function describeOutcome({
  job,
  tick,
  outcome,
  ranMs,
  replica,
}: OutcomeDetails): readonly [message: string, remedy: string] {
  const run = formatRunName(job, tick);
  const durationText = ranMs === undefined ? '' : ` after ${formatDuration(ranMs)}`;
  switch (outcome) {
    case 'crashed':
      return [
        `${run} died with ${replica ?? 'its replica'}${durationText}.`,
        'The replica has crashed, was stopped, or has been silent for 30 s. Check what the run has left half done. ' +
          'If the job may run twice, set crashRetries.',
      ];
    case 'missed':
      return [
        `${run} ran on no replica.`,
        'No replica was running, or the backend did not answer in time. Do its work by hand. Only the latest missed ' +
          'tick is run late, and only within catchUpMs.',
      ];
    case 'failed':
      return [
        `${run} failed${replica ? ` on ${replica}` : ''}${durationText}.`,
        'The log of that replica has the error.',
      ];
    default:
      return [
        `It is not known whether ${run} ran, and the same may hold for earlier ticks.`,
        'The replica could not ask the backend while the keys of the tick were kept. Check whether the work is done.',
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

function formatRunName(job: string, tick: string): string {
  return `\`${job}\` of ${tick === 'start' ? 'the start' : tick}`;
}
