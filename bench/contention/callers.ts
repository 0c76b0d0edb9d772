import { EventEmitter, once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Run } from '../contenders/contender.js';

export const HOLD_MS = 5;

export interface CallersOptions {
  readonly key: string;
  /** Whether all callers ask at the same moment, and ask again only after the last of them has released the key. */
  readonly inBursts: boolean;
}

/**
 * Callers that want one key again and again, one for each `Run`. A cycle has as many sections as there are callers.
 * Only whole cycles are measured, because the start of a burst costs more than its end.
 */
export class Callers {
  private readonly cycles = new EventEmitter();
  private calls: Promise<unknown> = Promise.resolve();
  private isRunning = false;
  private isHeld = false;
  private sections = 0;
  private heldMs = 0;

  constructor(
    private readonly runs: readonly Run[],
    private readonly options: CallersOptions,
  ) {}

  /** Starts the calls, and waits for the first cycle, in which the queue forms. */
  async start(): Promise<void> {
    this.isRunning = true;
    this.sections = 0;
    this.calls = this.options.inBursts
      ? this.repeat(() => Promise.all(this.runs.map((run) => this.call(run))))
      : Promise.all(this.runs.map((run) => this.repeat(() => this.call(run))));
    await this.waitForEndOfCycle();
  }

  /** Counts the sections of at least `forMs`, and measures how long a section really takes. */
  async measure(forMs: number) {
    const before = { at: performance.now(), sections: this.sections, heldMs: this.heldMs };
    await sleep(forMs);
    await this.waitForEndOfCycle();
    const sections = this.sections - before.sections;
    return { sections, elapsedMs: performance.now() - before.at, holdMs: (this.heldMs - before.heldMs) / sections };
  }

  /** Waits until each caller has ended its last call. @throws if a call has failed, or two sections have overlapped. */
  async stop(): Promise<void> {
    this.isRunning = false;
    await this.calls;
  }

  /** Rejects as soon as a call fails, because the cycle might never end then. */
  private async waitForEndOfCycle(): Promise<void> {
    await Promise.race([once(this.cycles, 'end'), this.calls]);
  }

  private async repeat(step: () => Promise<unknown>): Promise<void> {
    while (this.isRunning) await step();
  }

  private call(run: Run): Promise<unknown> {
    const { key } = this.options;
    return run(key, async () => {
      if (this.isHeld) throw new Error(`Two sections of "${key}" overlap, so the lock does not work.`);
      this.isHeld = true;
      const startedAt = performance.now();
      await sleep(HOLD_MS);
      this.heldMs += performance.now() - startedAt;
      this.isHeld = false;
      this.sections += 1;
      if (this.sections % this.runs.length === 0) this.cycles.emit('end');
    });
  }
}
