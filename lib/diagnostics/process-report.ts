import type { LockOwner } from '../core/lock-event.interface.js';
import type { Loss } from '../core/runtime.js';

/** Version of this package, for people who read a report. */
export const VERSION = '0.1.0';

/** A report has at most this many bytes. */
const MAX_BYTES = 4_000;
/** Versions of the package with the same format understand each other's reports. */
const FORMAT = 1;

/**
 * The facts about the locks of one process that no queue has. The other processes read them. All times are in milliseconds
 * before the report was written, so readers need not have the same clock.
 */
export interface ProcessReport {
  readonly version: string;
  /** Description of the process, as its claims have it. */
  readonly owner: LockOwner;
  /** Callers that have waited for a while. Those that hold other keys come first, and those that want to lead last. */
  readonly waiting: readonly WaitingCaller[];
  /** Callers that hold a key. Those for whose key others of the process wait come first, and then the longest holds. */
  readonly holding: readonly HoldingCaller[];
  /** The locks that the process has lost in the last five minutes, the latest first. */
  readonly losses: readonly ReportedLoss[];
  /** How many locks were lost in that time because a lease ended, or the backend no longer knew them. */
  readonly lossCount: number;
  /**
   * How often the process did not run for so long that it lost locks or was close to it, in the last five minutes, and for how
   * long at most.
   */
  readonly pauses: { readonly count: number; readonly longestMs: number };
  /** How long the backend took to store the reports before this one. undefined: there were none, or the latest one failed. */
  readonly latencyMs?: number | undefined;
  /** When a lock was renewed last. */
  readonly renewedMs?: number | undefined;
}

export interface WaitingCaller {
  readonly key: string;
  readonly operation?: string | undefined;
  readonly forMs: number;
  /** How many callers of the process wait for the key. */
  readonly callers: number;
  /** The keys that the caller keeps locked meanwhile. */
  readonly holds: readonly string[];
  /** Whether it wants to be the next leader, and so expects to wait. */
  readonly isPatient: boolean;
}

export interface HoldingCaller {
  readonly key: string;
  readonly operation?: string | undefined;
  readonly forMs: number;
  /** Whether the lock ends with a method or a function. Otherwise the code has to release it. */
  readonly hasBody: boolean;
  /** Whether it would have waited without a limit, as a leader does. */
  readonly isPatient: boolean;
}

export interface ReportedLoss extends Loss {
  readonly agoMs: number;
}

const LISTS = ['waiting', 'holding', 'losses'] as const;
type Lists = Pick<ProcessReport, (typeof LISTS)[number]>;

/** Returns the report as text. Leaves out the end of each list if the text would be too long. */
export function writeReport(report: ProcessReport): string {
  const lists: { [Name in keyof Lists]: Lists[Name][number][] } = { waiting: [], holding: [], losses: [] };
  const text = (): string => JSON.stringify({ format: FORMAT, ...report, ...lists });
  const longest = Math.max(...LISTS.map((name) => report[name].length));
  let bytes = Buffer.byteLength(text());
  // In turn, so that no list takes the place of the others.
  for (let index = 0; index < longest; index += 1) {
    for (const name of LISTS) {
      const entry = report[name][index];
      const size = entry === undefined ? 0 : Buffer.byteLength(JSON.stringify(entry)) + 1;
      if (entry === undefined || bytes + size > MAX_BYTES) continue;
      bytes += size;
      (lists[name] as unknown[]).push(entry);
    }
  }
  return text();
}

/** Returns undefined for a report of another format. */
export function readReport(text: string): ProcessReport | undefined {
  try {
    const report = JSON.parse(text) as ProcessReport & { readonly format: unknown };
    return report.format === FORMAT ? report : undefined;
  } catch {
    return undefined;
  }
}
