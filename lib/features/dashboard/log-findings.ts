import { Logger } from '@nestjs/common';
import { INTERNALS } from '../../core/api/internals.js';
import type { LockEvent } from '../../core/api/lock-event.interface.js';
import { LockNotAcquiredError } from '../../errors/lock-not-acquired.error.js';
import { getMessageWithoutDocsLink } from '../../errors/messages.js';
import { sleep } from '../../utils/sleep.js';
import { capitalize, formatReason } from '../diagnostics/survey/format.js';
import type { LockScanner } from '../diagnostics/survey/lock-scanner.js';
import type { Finding } from '../diagnostics/survey/survey.interface.js';

/** A failed acquisition triggers a scan only if the caller waited at least this long. Shorter waits are normal. */
const LONG_WAIT_MS = 5_000;
/** A lost lock appears in the report of its process within this time. */
const REPORT_DELAY_MS = 4_000;
/** The record that a replica writes while it scans for the log. Each scan reads the reports of all replicas. */
const TURN_RECORD_NAME = 'dashboard/scan';
const TURN_MS = REPORT_DELAY_MS + 1_000;
/** The same finding is logged at most once within this time. */
const REPEAT_INTERVAL_MS = 600_000;
/** Only the most urgent findings of a scan are logged, so that thousands of hanging holders do not flood the log. */
const MAX_LOGGED_FINDINGS = 50;
/** Refusals trigger a scan at most once within this time, because they are normal on a busy key. */
const REFUSAL_SCAN_INTERVAL_MS = 30_000;
/** The maximum number of keys whose first refusal is remembered. */
const MAX_REFUSED_KEYS = 1_000;

/**
 * Logs the findings of a scanner, except notices and those about jobs. Also starts a scan when a caller in this process
 * times out after a long wait or loses a lock, or when a key is refused again and again, even if nobody has the
 * dashboard open. Apart from these scans, this function sends no requests to the backend. One replica scans at a time,
 * and logs for all.
 */
export function logFindings(scanner: LockScanner): void {
  const { locks } = scanner;
  const logger = new Logger('LockDashboard');
  const loggedAtById = new Map<string, number>();
  const isRepeatedRefusal = createRefusalDetector();
  let scanInProgress: Promise<void> | undefined;
  scanner.onScanCompleted = () => logNewFindings(scanner.findings);
  locks.subscribe((event) => {
    if (!shouldTriggerScan(event) && !isRepeatedRefusal(event)) return;
    // Catch all errors, so that an unexpected report from another process cannot crash this process.
    scanInProgress ??= scanTwice()
      .catch((error: unknown) => logger.error(error))
      .finally(() => (scanInProgress = undefined));
  });

  /**
   * Scans at once, because a deadlock may end soon. Scans again after `REPORT_DELAY_MS`, because a lost lock can take
   * that long to appear in the process reports.
   */
  async function scanTwice(): Promise<void> {
    const runtime = locks[INTERNALS].taskRuntime;
    if (!(await takeTurn())) {
      // The scans of the other replica may end before this one has reported its problem.
      await sleep(runtime, TURN_MS);
      if (!(await takeTurn())) return;
    }
    await scanner.refresh();
    await sleep(runtime, REPORT_DELAY_MS);
    if (!locks.isClosing) await scanner.refresh();
  }

  /** Returns false if another replica scans. A failed write is a finding itself, and needs no scan. */
  async function takeTurn(): Promise<boolean> {
    if (locks.isClosing) return false;
    try {
      return (await locks.backend.records.write(TURN_RECORD_NAME, { value: '', ttlMs: TURN_MS }, undefined)).ok;
    } catch (error) {
      logNewFindings([describeFailedWrite(locks.backend.name, error)]);
      return false;
    }
  }

  function logNewFindings(findings: readonly Finding[]): void {
    if (locks.isClosing) return;
    const now = performance.now();
    for (const [id, loggedAt] of loggedAtById) if (now - loggedAt >= REPEAT_INTERVAL_MS) loggedAtById.delete(id);
    for (const { id, job, remedy, sentence, severity } of findings.slice(0, MAX_LOGGED_FINDINGS)) {
      if (loggedAtById.has(id) || job !== undefined || severity === 'notice') continue;
      loggedAtById.set(id, now);
      logger.warn(`${sentence} ${remedy}`);
    }
  }
}

function describeFailedWrite(backend: string, error: unknown): Finding {
  const kind = 'backend-down';
  const reason = formatReason(getMessageWithoutDocsLink(error));
  const title = `${capitalize(backend)} does not answer, or refuses writes`;
  const sentence = `${title}: ${reason}`;
  const remedy = 'No lock is granted meanwhile. Check whether its server is reachable, full or read-only.';
  const id = `${kind}:${backend}`;
  return { id, kind, severity: 'critical', since: Date.now(), title, sentence, remedy, keys: [], isHanging: false };
}

/**
 * Returns whether a caller failed to acquire a lock after a long wait or because of the backend, or lost a lock
 * without a forced release or a shutdown.
 */
function shouldTriggerScan(event: LockEvent): boolean {
  if (event.type === 'acquire-failed') return event.waitedMs >= LONG_WAIT_MS || event.error.code === 'LOCK_BACKEND';
  return event.type === 'lost' && event.reason !== 'forced' && event.reason !== 'closed';
}

/**
 * Returns a function that says whether an event is the refusal of a key that was first refused at least `LONG_WAIT_MS`
 * earlier. It says so at most once within `REFUSAL_SCAN_INTERVAL_MS`.
 */
function createRefusalDetector(): (event: LockEvent) => boolean {
  const firstRefusedAt = new Map<string, number>();
  let lastDetectedAt = -Infinity;
  return (event) => {
    if (event.type !== 'acquire-failed') return false;
    if (!(event.error instanceof LockNotAcquiredError) || event.error.reason !== 'busy') return false;
    const now = performance.now();
    const firstAt = firstRefusedAt.get(event.key);
    if (firstAt === undefined) {
      if (firstRefusedAt.size === MAX_REFUSED_KEYS) firstRefusedAt.clear();
      firstRefusedAt.set(event.key, now);
      return false;
    }
    if (now - firstAt < LONG_WAIT_MS || now - lastDetectedAt < REFUSAL_SCAN_INTERVAL_MS) return false;
    lastDetectedAt = now;
    return true;
  };
}
