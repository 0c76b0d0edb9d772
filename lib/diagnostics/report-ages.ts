/**
 * Estimates the ages of process reports for a store that does not provide the ages. The age of a report is the time
 * since this process first saw the report.
 */
export class ReportAges {
  private firstSeenAtByName: ReadonlyMap<string, number> = new Map();

  /**
   * Returns the age of each report in milliseconds, and forgets the reports that no longer exist.
   *
   * @param names The names of all current reports. A name must change whenever its process writes a new report.
   */
  measure(names: readonly string[], now: number): readonly number[] {
    const previous = this.firstSeenAtByName;
    this.firstSeenAtByName = new Map(names.map((name) => [name, previous.get(name) ?? now]));
    return names.map((name) => now - (previous.get(name) ?? now));
  }
}
