import { INTERNAL_KEY_PREFIX } from '../../core/api/keys.js';
import type { LockInfo } from '../../core/api/lock-info.js';
import type { LockManager } from '../../core/lock-manager.js';
import { LockBackendError } from '../../errors/lock-backend.error.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { toCachedQueue } from '../diagnostics/survey/cached-queue.js';
import type { LockScanner } from '../diagnostics/survey/lock-scanner.js';
import { surveyOnce, type SurveyOptions } from '../diagnostics/survey/survey-once.js';
import type { QueueView } from '../diagnostics/survey/survey.interface.js';
import { toQueueView } from '../diagnostics/survey/views.js';
import type { CommandContext } from './command.interface.js';

/**
 * Surveys the backend. A survey turns every error into a finding, so this function also reads one key itself.
 *
 * @throws LockConfigError if the backend is not set up, for example because its table is missing.
 */
export async function surveyBackend(
  { deadline, locks, redact }: CommandContext,
  options?: Pick<SurveyOptions, 'prefix' | 'limit' | 'needsVerdict'>,
): Promise<{ scanner: LockScanner; error: LockBackendError | undefined }> {
  const configCheck = locks.backend.inspect(`${INTERNAL_KEY_PREFIX}probe`).catch((error: unknown) => {
    if (error instanceof LockConfigError) throw error;
  });
  const [scanner] = await Promise.all([surveyOnce(locks, { ...options, deadline }), configCheck]);
  redactQuotedErrors(scanner, redact);
  const { backendError } = scanner.snapshot;
  return { scanner, error: backendError === undefined ? undefined : new LockBackendError(undefined, backendError) };
}

/**
 * Redacts the errors that the findings and the gaps quote. A sentence quotes an error after a colon, so this function
 * redacts what follows the first colon of every sentence, whatever its kind. Keys are in backticks, and stay exact.
 */
function redactQuotedErrors(scanner: LockScanner, redact: CommandContext['redact']): void {
  const redactOutsideOfCode = (text: string): string =>
    text.replace(/`[^`]*`|[^`]+/g, (part) => (part.startsWith('`') ? part : redact(part)));
  const redactError = <T extends { readonly sentence: string }>(item: T): T => {
    const start = /^(?:`[^`]*`|[^`])*?: /.exec(item.sentence)?.[0] ?? item.sentence;
    return { ...item, sentence: start + redactOutsideOfCode(item.sentence.slice(start.length)) };
  };
  scanner.findings = scanner.findings.map(redactError);
  scanner.gaps = scanner.gaps.map(redactError);
}

/** Reads the queue of a key, and describes each of its claims as the dashboard does. */
export async function readQueue(locks: LockManager, key: string): Promise<QueueView & { info: LockInfo }> {
  // The key is inspected apart from the survey, which throws no error, and stops if the reports cannot be read.
  const [info, scanner] = await Promise.all([locks.inspect(key), surveyOnce(locks, { key })]);
  const queue = toCachedQueue(info, scanner.queues.get(key), performance.now());
  return { info, ...toQueueView(scanner, queue, Infinity) };
}
