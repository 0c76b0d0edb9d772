/**
 * Runs the callbacks of all settled promises and of `nextTick`, and those that they cause. It is deprecated (DEP0134)
 * and has no successor. If Node removes it, a turn of the event loop for each step does the same, and took a third of
 * the time of a run.
 */
const { _tickCallback: settle } = process as unknown as { readonly _tickCallback: () => void };

/** A hundred times the steps of a usual run. */
const MAX_STEPS = 400_000;

interface ScheduledEvent {
  readonly due: number;
  readonly callback: () => void;
}

/**
 * Keeps true time, which no process can read, and runs the scheduled events in order. Everything that an event causes
 * at once runs before the next event.
 */
export class Simulation {
  time = 0;
  /** How many events have run. */
  step = 0;
  private readonly queue: ScheduledEvent[] = [];

  /** Schedules an event. Returns a function that cancels it. */
  at(due: number, callback: () => void): () => void {
    // What a dead process would do never happens. It would make the agenda long, and so the simulation slow.
    if (due === Infinity) return () => undefined;
    const event = { due: due > this.time ? due : this.time, callback };
    this.queue.splice(this.findInsertionIndex(event.due), 0, event);
    return () => {
      const index = this.queue.indexOf(event);
      if (index >= 0) this.queue.splice(index, 1);
    };
  }

  /** Runs the events that are due until a time, or until `shouldStop` returns true. */
  run(until: number, afterEach: () => void, shouldStop?: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      // Promises settle only while no callback of a promise runs, so the run begins in a turn of its own.
      setImmediate(() => {
        try {
          resolve(this.runEvents(until, afterEach, shouldStop));
        } catch (error) {
          reject(error as Error);
        }
      });
    });
  }

  private runEvents(until: number, afterEach: () => void, shouldStop?: () => boolean): void {
    for (let next = this.queue[0]; next !== undefined && next.due <= until; next = this.queue[0]) {
      if (shouldStop?.() === true) return;
      this.queue.shift();
      this.time = next.due;
      if ((this.step += 1) > MAX_STEPS)
        throw new Error(`still busy after ${MAX_STEPS} steps: some code repeats itself without end`);
      next.callback();
      settle();
      afterEach();
    }
    this.time = until;
  }

  /** Returns the index behind all events that are due by then. */
  private findInsertionIndex(due: number): number {
    let index = this.queue.length;
    while (index > 0 && this.queue[index - 1]!.due > due) index -= 1;
    return index;
  }
}
