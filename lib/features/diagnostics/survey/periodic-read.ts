import { getMessageWithoutDocsLink } from '../../../errors/messages.js';

const MIN_INTERVAL_MS = 5_000;
/** The result of a read counts as outdated if the next read has been due for this long. */
const OUTDATED_AFTER_MS = 30_000;

/** A read that is too expensive for each scan, and that may outlast the scan which has started it. */
export class PeriodicRead {
  /** The reason why the last read failed, or undefined if it succeeded. */
  error: string | undefined;
  private dueAt = -Infinity;
  private inProgress: Promise<void> | undefined;

  /** @param intervalFactor The interval between two reads is at least this factor times the duration of the last. */
  constructor(
    private readonly read: () => Promise<void>,
    private readonly intervalFactor: number,
  ) {}

  /** Whether the last read has succeeded, and is recent. */
  get isCurrent(): boolean {
    return this.error === undefined && performance.now() < this.dueAt + OUTDATED_AFTER_MS;
  }

  makeDue(): void {
    this.dueAt = Math.min(this.dueAt, performance.now());
  }

  /** Starts a read if it is due, and waits for the read in progress. Errors do not cause a rejection. */
  async runIfDue(): Promise<void> {
    if (performance.now() >= this.dueAt) this.inProgress ??= this.run().finally(() => (this.inProgress = undefined));
    await this.inProgress;
  }

  private async run(): Promise<void> {
    const startedAt = performance.now();
    try {
      await this.read();
      const now = performance.now();
      this.error = undefined;
      this.dueAt = now + Math.max(MIN_INTERVAL_MS, this.intervalFactor * (now - startedAt));
    } catch (error) {
      this.error = getMessageWithoutDocsLink(error);
    }
  }
}
