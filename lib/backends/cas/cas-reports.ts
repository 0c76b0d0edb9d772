import { REPORT_LIFETIME_MS, type StoredReport } from '../../core/lock-backend.interface.js';
import type { Clock } from '../../core/clock.js';
import { ReportAges } from '../../diagnostics/report-ages.js';
import {
  type CasStore,
  REPORT_PREFIX,
  type Version,
  type VersionedValue,
  type WriteResult,
} from './cas-store.interface.js';
import type { RequestScheduler } from './request-scheduler.js';

/**
 * Writes and reads process reports. Each report has its own key in the store, so the writes of different processes
 * never conflict.
 */
export class CasReports {
  /** The version that this process last wrote, by report id. */
  private readonly versions = new Map<string, Version>();
  private readonly ages = new ReportAges();
  private hasRead = false;

  constructor(
    private readonly store: CasStore,
    private readonly scheduler: RequestScheduler,
    private readonly clock: Clock,
  ) {}

  /** Stores a report, or deletes it if `report` is undefined. */
  async write(id: string, report: string | undefined): Promise<void> {
    // Call `read` once, because it deletes the reports of crashed processes. Otherwise those reports would stay until
    // someone opens the dashboard.
    if (!this.hasRead) void this.read().catch(() => undefined);
    const value = report === undefined ? null : Buffer.from(report);
    let expected = this.versions.get(id) ?? null;
    for (;;) {
      const result = await this.writeValue(REPORT_PREFIX + id, value, expected);
      if (result.ok) {
        if (value === null) this.versions.delete(id);
        else this.versions.set(id, result.version);
        return;
      }
      // The stored version differs from the expected one if an earlier write took effect without a response, or if
      // another process deleted the report. Retry with the current version.
      expected = result.current?.version ?? null;
    }
  }

  /** Returns the reports that have not expired, and deletes the expired ones. */
  async read(): Promise<readonly StoredReport[]> {
    this.hasRead = true;
    const stored: (VersionedValue & { readonly key: string })[] = [];
    // Read sequentially, so that lock requests do not have to wait for a connection.
    for await (const key of this.store.list?.(REPORT_PREFIX) ?? []) {
      const current = await this.scheduler.read(key, 'normal');
      if (current !== null) stored.push({ key, ...current });
    }
    const versionedKeys = stored.map(({ key, version }) => `${key} ${version}`);
    const seenForMs = this.ages.measure(versionedKeys, this.clock.now());
    const reports: StoredReport[] = [];
    for (const [index, { key, value, version, ageMs: storeAgeMs = 0 }] of stored.entries()) {
      const ageMs = Math.max(storeAgeMs, seenForMs[index]!);
      if (ageMs < REPORT_LIFETIME_MS) reports.push({ report: Buffer.from(value).toString(), ageMs });
      else await this.writeValue(key, null, version);
    }
    return reports;
  }

  private writeValue(key: string, next: Uint8Array | null, expected: Version | null): Promise<WriteResult> {
    return this.scheduler.write({ key, next, expected, notify: false, claimLifetimeMs: REPORT_LIFETIME_MS }, 'normal');
  }
}
