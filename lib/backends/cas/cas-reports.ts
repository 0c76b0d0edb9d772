import { REPORT_LIFETIME_MS, type StoredReport } from '../../core/lock-backend.interface.js';
import type { Clock } from '../../core/clock.js';
import { ReportAges } from '../../diagnostics/report-ages.js';
import { type CasStore, REPORT_PREFIX, type Version, type VersionedValue } from './cas-store.interface.js';

/** The reports of processes. Each is a value of its own, so that processes never wait for each other to write one. */
export class CasReports {
  /** By id: the version of the latest report that this process has written. */
  private readonly versions = new Map<string, Version>();
  private readonly ages = new ReportAges();
  private hasRead = false;

  constructor(
    private readonly store: CasStore,
    private readonly clock: Clock,
  ) {}

  async publish(id: string, report: string | undefined): Promise<void> {
    // Processes that crashed may have left reports, and perhaps no process ever reads them.
    if (!this.hasRead) void this.read().catch(() => undefined);
    const value = report === undefined ? null : Buffer.from(report);
    let expected = this.versions.get(id) ?? null;
    for (;;) {
      const written = await this.store.write(REPORT_PREFIX + id, value, expected, false, REPORT_LIFETIME_MS);
      if (written.ok) {
        if (value === null) this.versions.delete(id);
        else this.versions.set(id, written.version);
        return;
      }
      // An earlier write was not answered, or another process has deleted the report.
      expected = written.current?.version ?? null;
    }
  }

  /** Returns the reports of living processes, and deletes the others. */
  async read(): Promise<readonly StoredReport[]> {
    this.hasRead = true;
    const found: (VersionedValue & { readonly key: string })[] = [];
    // One by one, so that no lock has to wait for a connection.
    for await (const key of this.store.list?.(REPORT_PREFIX) ?? []) {
      const current = await this.store.read(key);
      if (current !== null) found.push({ key, ...current });
    }
    const names = found.map(({ key, version }) => `${key} ${version}`);
    const seenForMs = this.ages.of(names, this.clock.now());
    const reports: StoredReport[] = [];
    for (const [index, { key, value, version, ageMs: toldMs = 0 }] of found.entries()) {
      const ageMs = Math.max(toldMs, seenForMs[index]!);
      if (ageMs < REPORT_LIFETIME_MS) reports.push({ report: Buffer.from(value).toString(), ageMs });
      else await this.store.write(key, null, version, false);
    }
    return reports;
  }
}
