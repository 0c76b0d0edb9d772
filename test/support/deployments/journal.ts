import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

/** What the replicas and their supervisor note. `body` is unique to one run of a body. */
export type JournalEntry = { readonly pid: number } & (
  | { readonly event: 'listening'; readonly port: number }
  | { readonly event: 'began'; readonly key: string; readonly body: string; readonly isLong: boolean }
  | { readonly event: 'ended'; readonly key: string; readonly body: string }
  | { readonly event: 'exited'; readonly cause: string }
);

/**
 * The data of the replicas, in a folder: an unfenced counter for each key, and one file to which all processes append.
 * The order of its lines is the order of the events, so the judge needs neither a clock nor the package.
 */
export class Journal {
  private readonly entries: JournalEntry[] = [];
  private parsedLength = 0;

  constructor(private readonly folder: string) {}

  append(entry: JournalEntry): void {
    appendFileSync(join(this.folder, 'journal'), `${JSON.stringify(entry)}\n`);
  }

  read(): readonly JournalEntry[] {
    for (const completeLine of this.readFile('journal').slice(this.parsedLength).split('\n').slice(0, -1)) {
      this.entries.push(JSON.parse(completeLine));
      this.parsedLength += completeLine.length + 1;
    }
    return this.entries;
  }

  readCounter(key: string): number {
    return Number(this.readFile(key));
  }

  writeCounter(key: string, value: number): void {
    writeFileSync(join(this.folder, key), String(value));
  }

  /** Returns the overlaps of bodies and the lost updates. The exit of a process ends its bodies. */
  findViolations(): string[] {
    const violations: string[] = [];
    const increments = new Map<string, number>();
    let running: Extract<JournalEntry, { event: 'began' }>[] = [];
    for (const entry of this.read()) {
      if (entry.event === 'began') {
        for (const { key, pid } of running)
          if (key === entry.key) violations.push(`${key}: overlap with process ${pid}`);
        running.push(entry);
      } else if (entry.event === 'ended') {
        running = running.filter(({ body }) => body !== entry.body);
        increments.set(entry.key, (increments.get(entry.key) ?? 0) + 1);
      } else if (entry.event === 'exited') running = running.filter(({ pid }) => pid !== entry.pid);
    }
    for (const [key, count] of increments) {
      if (this.readCounter(key) !== count) violations.push(`${key}: ${count} increments gave ${this.readCounter(key)}`);
    }
    return [...new Set(violations)];
  }

  private readFile(name: string): string {
    const path = join(this.folder, name);
    return existsSync(path) ? readFileSync(path, 'utf8') : '';
  }
}
