import type { LockBackend } from '../core/lock-backend.interface.js';
import { ownerOf, parseOwner } from '../core/lock-owner.js';
import { readReport } from './process-report.js';

const own = parseOwner(ownerOf()(undefined))!;

/** A key that a caller of this process holds while others wait for it. */
export interface ContendedHold {
  readonly operation: string | undefined;
  readonly forMs: number;
}

/**
 * Returns them as the reports of the processes tell, so they are some seconds old. A leader does not count, because those
 * that want to lead next expect to wait.
 */
export async function contendedHolds(backend: LockBackend): Promise<readonly ContendedHold[]> {
  const stored = (await backend.readReports?.()) ?? [];
  const reports = stored.flatMap(({ ageMs, namespace: place, report }) => {
    const read = place === undefined ? readReport(report) : undefined;
    return read === undefined ? [] : [{ ...read, ageMs }];
  });
  const waiting = reports.flatMap((report) => report.waiting).filter(({ isPatient }) => !isPatient);
  const wanted = new Set(waiting.map(({ key }) => key));
  return reports.flatMap(({ ageMs, holding, owner }) => {
    if (owner.pid !== own.pid || owner.host !== own.host) return [];
    return holding
      .filter(({ key }) => wanted.has(key))
      .map(({ forMs, operation }) => ({ operation, forMs: forMs + ageMs }));
  });
}
