import { REPORT_LIFETIME_MS, type StoredReport } from '../../core/lock-backend.interface.js';
import type { Clock } from '../../core/clock.js';
import { ReportAges } from '../../diagnostics/report-ages.js';
import { type CasStore, REPORT_PREFIX, type Version, type VersionedValue } from './cas-store.interface.js';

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
      const result = await this.store.write(REPORT_PREFIX + id, value, expected, false, REPORT_LIFETIME_MS);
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
      const current = await this.store.read(key);
      if (current !== null) stored.push({ key, ...current });
    }
    const versionedKeys = stored.map(({ key, version }) => `${key} ${version}`);
    const seenForMs = this.ages.measure(versionedKeys, this.clock.now());
    const reports: StoredReport[] = [];
    for (const [index, { key, value, version, ageMs: storeAgeMs = 0 }] of stored.entries()) {
      const ageMs = Math.max(storeAgeMs, seenForMs[index]!);
      if (ageMs < REPORT_LIFETIME_MS) reports.push({ report: Buffer.from(value).toString(), ageMs });
      else await this.store.write(key, null, version, false);
    }
    return reports;
  }
}
