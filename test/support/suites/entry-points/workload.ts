import { Inject } from '@nestjs/common';
import { type Lock, LockService } from 'nestjs-locked';
import { CriticalSection } from '../../applications/apps.js';

export const KEY = 'item:7';

/** Result of the first call. */
export const made = { made: 'in the workshop', parts: [1, null, { nested: true }], empty: '' };

/** State of the current lock in a call. */
export type LockSnapshot = Pick<Lock, 'key' | 'fencingToken' | 'held'> & { readonly aborted: boolean };

/** The work that the methods of all entry points do. Each call runs until `open` is called. */
export class Workload extends CriticalSection {
  readonly workers = new Set<object>();
  readonly snapshots: (LockSnapshot | undefined)[] = [];
  ended = 0;
  private startedCount = 0;

  /** @param failure Error that the second call throws. */
  constructor(readonly failure = new Error('mine')) {
    super();
  }

  /** Records the instance and its current lock. Called at the beginning of a method. */
  recordCall(worker: object): void {
    this.workers.add(worker);
    const lock = LockService.current();
    this.snapshots.push(
      lock && { key: lock.key, fencingToken: lock.fencingToken, held: lock.held, aborted: lock.signal.aborted },
    );
  }

  async work(): Promise<typeof made> {
    const second = (this.startedCount += 1) === 2;
    try {
      await this.run();
      if (second) throw this.failure;
      return made;
    } finally {
      this.ended += 1;
    }
  }
}

/** The base of the classes whose methods Nest calls. */
export abstract class Worker {
  @Inject(Workload) protected readonly workload!: Workload;

  protected work(): Promise<typeof made> {
    this.workload.recordCall(this);
    return this.workload.work();
  }
}
