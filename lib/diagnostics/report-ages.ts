/** Measures how old reports are, for a store that does not tell: since this process saw each of them first. */
export class ReportAges {
  private firstSeen: ReadonlyMap<string, number> = new Map();

  /** Returns the ages in milliseconds. `names`: those of all reports. Each new report of a process needs a new name. */
  of(names: readonly string[], now: number): readonly number[] {
    const before = this.firstSeen;
    this.firstSeen = new Map(names.map((name) => [name, before.get(name) ?? now]));
    return names.map((name) => now - (before.get(name) ?? now));
  }
}
