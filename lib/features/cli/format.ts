import type { CallerView, Gap, Severity } from '../diagnostics/survey/survey.interface.js';
import type { Color, Output } from './output.js';

/** The text of a cell that has no value. It keeps the columns apart for tools such as `awk`. */
export const NO_VALUE = '-';

const SEVERITY_COLORS = { critical: 'red', warning: 'yellow', notice: undefined } as const;

export function getSeverityColor(severity: Severity | undefined): Color | undefined {
  return severity && SEVERITY_COLORS[severity];
}

/** Formats a duration in one unit, such as "12 s" or "3 h". */
export function formatAge(durationMs: number | null | undefined): string {
  if (durationMs === undefined || durationMs === null) return NO_VALUE;
  const seconds = Math.max(0, Math.floor(durationMs / 1_000));
  if (seconds < 120) return `${seconds} s`;
  if (seconds < 7_200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3_600)} h` : `${Math.floor(seconds / 86_400)} days`;
}

/** Formats a time in UTC, because the time zone of a container is rarely that of the reader. */
export function formatTime(time: number): string {
  return new Date(time).toISOString().replace(/T(.{8}).*/, ' $1 UTC');
}

/** Says who a holder or a waiter is, such as "Orders.ship on web-1". */
export function formatCallerView({ operation, process, isLeader, reservation }: CallerView): string {
  if (reservation !== undefined) {
    return `a reservation of ${reservation.owner} until ${formatTime(reservation.expiresAt)}`;
  }
  return `${operation ?? 'a caller'}${process === undefined ? '' : ` on ${process}`}${isLeader ? ' (leader)' : ''}`;
}

/** Prints what the survey could not look at, if there is anything. */
export function printGaps(output: Output, gaps: readonly Gap[]): void {
  if (gaps.length === 0) return;
  output.printLine();
  output.printLine('Not checked:');
  for (const { sentence } of gaps) output.printLine(`- ${sentence}`);
}
