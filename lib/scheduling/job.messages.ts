import { duration } from '../errors/messages.js';
import type { TickOutcome } from '../core/lock-event.interface.js';

interface Facts {
  readonly job: string;
  /** The planned time, as it is shown. */
  readonly tick: string;
  readonly outcome: TickOutcome;
  readonly ranMs: number | undefined;
  /** Name of the replica that ran it. */
  readonly replica: string | undefined;
}

/** Returns what went wrong with a tick, and what to do, for the log and the lock dashboard. */
export function sentenceOf({ job, tick, outcome, ranMs, replica }: Facts): readonly [sentence: string, remedy: string] {
  const run = nameOf(job, tick);
  const after = ranMs === undefined ? '' : ` after ${duration(ranMs)}`;
  switch (outcome) {
    case 'crashed':
      return [
        `${run} died with ${replica ?? 'its replica'}${after}.`,
        'The replica has crashed, was stopped, or has been silent for 30 s. Check what the run has left half done. If the ' +
          'job may run twice, set crashRetries.',
      ];
    case 'missed':
      return [
        `${run} ran on no replica.`,
        'No replica was running, or the backend did not answer in time. Do its work by hand. Only the latest missed ' +
          'tick is run late, and only within catchUpMs.',
      ];
    case 'failed':
      return [`${run} failed${replica ? ` on ${replica}` : ''}${after}.`, 'The log of that replica has the error.'];
    default:
      return [
        `It is not known whether ${run} ran, and the same may hold for earlier ticks.`,
        'The replica could not ask the backend while the keys of the tick were kept. Check whether the work is done.',
      ];
  }
}

/** Returns what to log during an outage, in which the outcome of a tick cannot be known yet. */
export function overdue(job: string, tick: string): string {
  return (
    `${nameOf(job, tick)} is overdue, because the backend does not answer. This replica keeps asking, and reports the ` +
    'tick as missed unless another one has run it.'
  );
}

function nameOf(job: string, tick: string): string {
  return `\`${job}\` of ${tick === 'start' ? 'the start' : tick}`;
}
