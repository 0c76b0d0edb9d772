import { compareSeverity } from '../diagnostics/survey/diagnosis.js';
import { type LockScanner, PAGE_SIZE } from '../diagnostics/survey/lock-scanner.js';
import type { ViewModel } from '../diagnostics/survey/survey.interface.js';
import {
  buildFigures,
  buildJobRows,
  buildKeyRows,
  buildOperationRows,
  buildProcessRows,
  buildQueueView,
  compareKeyRows,
  compareProcessRows,
  buildVerdict,
} from '../diagnostics/survey/views.js';

const MAX_JOB_ROWS = 100;
/** A longer list of findings would go unread. The headline counts all of them. */
const MAX_FINDINGS = 50;

/**
 * Builds the data that public/page.js renders.
 *
 * @param prefix Only keys and jobs that start with this prefix are listed.
 * @param key The selected key, whose queue is included.
 * @param service The name of the lock service of the selected key.
 */
export function buildViewModel(
  scanners: readonly LockScanner[],
  prefix: string,
  key: string | undefined,
  service: string,
): ViewModel {
  const verdict = buildVerdict(scanners);
  const jobs = scanners.flatMap(buildJobRows).toSorted(compareSeverity);
  const matchingJobs = jobs.filter(({ job }) => job.startsWith(prefix));
  const selectedScanner = scanners.find(({ name }) => name === service);
  const matches = scanners.map((scanner) => buildKeyRows(scanner, prefix, PAGE_SIZE));
  return {
    ...verdict,
    findings: verdict.findings.slice(0, MAX_FINDINGS),
    services: scanners.map(({ name }) => name),
    backends: scanners.map(({ locks }) => locks.backend.name),
    figures: buildFigures(scanners),
    operations: buildOperationRows(scanners),
    processes: scanners.flatMap(buildProcessRows).toSorted(compareProcessRows),
    now: Date.now(),
    keys: {
      matching: matches.reduce((sum, { matching }) => sum + matching, 0),
      isTruncated: scanners.some(({ keyList }) => keyList.isTruncated),
      rows: matches
        .flatMap(({ rows }) => rows)
        .toSorted(compareKeyRows)
        .slice(0, PAGE_SIZE),
    },
    jobs: { total: matchingJobs.length, rows: matchingJobs.slice(0, MAX_JOB_ROWS) },
    queue: key === undefined ? undefined : selectedScanner && buildQueueView(selectedScanner, key),
  };
}
