import type { ProcessInfo } from '../../../core/api/process-info.js';
import { maskUserInfo, truncate } from '../../../errors/messages.js';
import type { ProcessSnapshot } from '../reports/process-report.js';
import type { HolderCount } from './survey.interface.js';

/** Longer code is truncated, because a key may have hundreds of characters. */
const MAX_CODE_LENGTH = 120;

/**
 * Escapes the backticks and the control characters of a text that becomes part of a sentence. The page sets whatever
 * is between backticks as code, and a terminal obeys control characters.
 */
export function escapeText(text: string): string {
  return text.replace(/[`\p{Cc}\p{Bidi_Control}]/gu, (character) => `\\u{${character.charCodeAt(0).toString(16)}}`);
}

/**
 * Formats the message of an error as the end of a sentence, with a period unless the message was truncated. Put a colon
 * before it, because the command line redacts passwords only after a colon.
 */
export function formatReason(message: string): string {
  const reason = escapeText(maskUserInfo(message));
  return /[.…]$/.test(reason) ? reason : `${reason}.`;
}

/** Marks a key, a method, a job or an option as code in a sentence. */
export function formatAsCode(text: string): string {
  return `\`${escapeText(truncate(text, MAX_CODE_LENGTH))}\``;
}

/** Returns the display name of a process: its host, with its process ID if other processes run on the same host. */
export function formatProcessName(
  { application, host, pid }: ProcessInfo,
  processes: readonly ProcessSnapshot[],
): string {
  if (host === undefined) return escapeText(application ?? `process ${pid}`);
  const isOnlyProcessOnHost = processes.every(({ process: other }) => other.host !== host || other.pid === pid);
  return escapeText(isOnlyProcessOnHost ? host : `${host} (pid ${pid})`);
}

/** Names the method and the process of a caller, as far as they are known. */
export function formatCaller(
  operation: string | undefined,
  processInfo: ProcessInfo | undefined,
  processes: readonly ProcessSnapshot[],
): string {
  const name = operation === undefined ? 'A caller' : formatAsCode(operation);
  return processInfo === undefined ? name : `${name} on ${formatProcessName(processInfo, processes)}`;
}

/** Formats the planned time of a run, such as `06:00 UTC`. Includes the date unless it is today. */
export function formatTickTime(tick: number): string {
  const text = new Date(tick).toISOString();
  const date = text.slice(0, 10);
  const time = text.slice(11).replace(/(:00)?\.000Z$|Z$/, '');
  return `${new Date().toISOString().startsWith(date) ? '' : `${date} `}${time} UTC`;
}

/** Returns a text such as "3 holders", or "at least 3 holders" for readers. */
export function formatHolderCount({ holderCount, isShared }: HolderCount): string {
  return `${isShared ? 'at least ' : ''}${formatCount(holderCount, 'holder')}`;
}

export function capitalize(text: string): string {
  return text.slice(0, 1).toUpperCase() + text.slice(1);
}

export function formatCount(value: number, noun: string): string {
  return `${value.toLocaleString('en')} ${noun}${value === 1 ? '' : 's'}`;
}
