import { channel } from 'node:diagnostics_channel';
import { setTimeout as sleep } from 'node:timers/promises';
import { Logger } from '@nestjs/common';
import type { LockEvent } from '../core/lock-event.interface.js';
import type { Survey } from './lock-scanner.js';

/** A caller that gives up sooner has tried more than waited. */
const LONG_WAIT_MS = 5_000;
/** The report of a process tells of a loss so much later. */
const REPORT_DELAY_MS = 4_000;
/** For how long a finding is not told again. */
const REPEAT_MS = 600_000;

/** Gets each finding once in ten minutes, with the name of its lock service. */
const findingChannel = channel('nestjs-locked:finding');

/**
 * Tells each finding of a survey once: the log, and the subscribers of the channel `nestjs-locked:finding`. If callers of this
 * process suffer, it looks for findings also without a viewer. Without trouble, the backend gets no requests.
 */
export function logFindings(survey: Survey): void {
  const { locks, name: service } = survey;
  const log = new Logger('LockDashboard');
  /** The findings that were told, and when. */
  const told = new Map<string, number>();
  let looking: Promise<void> | undefined;
  survey.onRound = tell;
  locks.subscribe((event) => {
    if (!isTrouble(event)) return;
    // An unknown report of another process must not end this one.
    looking ??= look()
      .catch((error: unknown) => log.error(error))
      .finally(() => (looking = undefined));
  });

  /** Looks at the locks now, because a deadlock soon ends, and again when the reports know of a loss. */
  async function look(): Promise<void> {
    if (!locks.isClosing) await survey.refresh();
    await sleep(REPORT_DELAY_MS, undefined, { ref: false });
    if (!locks.isClosing) await survey.refresh();
  }

  function tell(): void {
    if (locks.isClosing) return;
    const now = performance.now();
    for (const [id, at] of told) if (now - at >= REPEAT_MS) told.delete(id);
    for (const finding of survey.findings) {
      const { keys, remedy, sentence } = finding;
      // The times and numbers in a sentence change, but its remedy does not. Without a key, the sentence names a process.
      const id = JSON.stringify([keys, remedy, keys.length === 0 && sentence.replace(/\d+/g, '')]);
      if (told.has(id) || finding.job !== undefined) continue;
      told.set(id, now);
      log.warn(`${sentence} ${remedy}`);
      findingChannel.publish({ service, ...finding });
    }
  }
}

/** Returns whether a caller has waited for long in vain, or has lost its lock although no person has taken it. */
function isTrouble(event: LockEvent): boolean {
  if (event.type === 'acquire-failed') return event.waitedMs >= LONG_WAIT_MS;
  return event.type === 'lost' && (event.reason === 'lease-expired' || event.reason === 'not-found');
}
