import { type Instant, NEVER } from '../../utils/clock.js';
import type { Version } from './cas-store.interface.js';

/** The attempts of one claim, which are numbered from 1. Their responses can arrive out of order. */
export class AttemptHistory {
  private latest = { number: 0, startedAt: NEVER };
  private lastCompleted: { readonly number: number; readonly sequence?: Version | undefined } = { number: 0 };

  get latestStartedAt(): Instant {
    return this.latest.startedAt;
  }

  /** The sequence number that the newest completed attempt has returned. */
  get sequence(): Version | undefined {
    return this.lastCompleted.sequence;
  }

  /** Whether the latest attempt has returned a status. */
  get isLatestCompleted(): boolean {
    return this.lastCompleted.number === this.latest.number;
  }

  /** Returns the number of the new attempt. */
  start(startedAt: Instant): number {
    this.latest = { number: this.latest.number + 1, startedAt };
    return this.latest.number;
  }

  isLatest(number: number): boolean {
    return number === this.latest.number;
  }

  /** Records the result of an attempt, and returns true, unless a newer attempt has completed before. */
  complete(number: number, sequence: Version | undefined): boolean {
    if (number < this.lastCompleted.number) return false;
    this.lastCompleted = { number, sequence };
    return true;
  }
}
