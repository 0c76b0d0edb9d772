import { Inject } from '@nestjs/common';
import { type Lock, LockService } from 'nestjs-locked';
import { Room } from '../../support/apps.js';

export const KEY = 'item:7';

/** Result of the first call. */
export const made = { made: 'in the workshop', parts: [1, null, { nested: true }], empty: '' };

/** State of the current lock in a call. */
export type Sight = Pick<Lock, 'key' | 'fencingToken' | 'held'> & { readonly aborted: boolean };

/** The work that the methods of all entry points do. Each call runs until `open` is called. */
export class Workshop extends Room {
  readonly workers = new Set<object>();
  readonly sights: (Sight | undefined)[] = [];
  ended = 0;
  private begun = 0;

  /** @param failure Error that the second call throws. */
  constructor(readonly failure = new Error('mine')) {
    super();
  }

  /** Records the instance and its current lock. Called at the beginning of a method. */
  look(worker: object): void {
    this.workers.add(worker);
    const lock = LockService.current();
    this.sights.push(
      lock && { key: lock.key, fencingToken: lock.fencingToken, held: lock.held, aborted: lock.signal.aborted },
    );
  }

  async work(): Promise<typeof made> {
    const second = (this.begun += 1) === 2;
    try {
      await this.stay();
      if (second) throw this.failure;
      return made;
    } finally {
      this.ended += 1;
    }
  }
}

/** The base of the classes whose methods Nest calls. */
export abstract class Worker {
  @Inject(Workshop) protected readonly workshop!: Workshop;

  protected work(): Promise<typeof made> {
    this.workshop.look(this);
    return this.workshop.work();
  }
}
