import { type LockBackend } from '../../../lib/entries/backend.js';
import { flushPromises, VirtualClock } from './virtual-clock.js';

/**
 * Virtual time for lock managers on a real server. It passes only when a test says so, and only while no call of a
 * claim waits for its response. So no lease or timeout of a manager expires because the machine is slow.
 */
export class VirtualTime {
  readonly clock = new VirtualClock();
  private readonly calls = new Set<Promise<unknown>>();

  /** Makes the time wait for the calls of all claims of the backend. */
  observe(backend: LockBackend): void {
    const createClaim = backend.claim.bind(backend);
    backend.claim = (request) => {
      const claim = createClaim(request);
      return {
        attempt: (options) => this.track(claim.attempt(options)),
        renew: (leaseMs) => this.track(claim.renew(leaseMs)),
        withdraw: () => this.track(claim.withdraw()),
        watch: (notify) => claim.watch!(notify),
      };
    };
  }

  /** Waits until all calls have ended, without passing time. */
  async waitForResponses(): Promise<void> {
    do {
      await Promise.allSettled(this.calls);
      await flushPromises();
    } while (this.calls.size > 0);
  }

  /** Lets time pass, in steps that are shorter than the timeout of a call. */
  async advance(ms: number): Promise<void> {
    await this.waitForResponses();
    for (let left = ms; left > 0; left -= 1_000) {
      await this.clock.advance(Math.min(left, 1_000));
      await this.waitForResponses();
    }
  }

  /** Lets time pass until `work` has settled, and returns it. */
  async advanceUntil<T>(work: Promise<T>): Promise<T> {
    const state = { isSettled: false };
    void Promise.allSettled([work]).then(() => (state.isSettled = true));
    await this.waitForResponses();
    while (!state.isSettled) await this.advance(50);
    return work;
  }

  private track<T>(response: T | PromiseLike<T>): Promise<T> {
    const call = Promise.resolve(response);
    this.calls.add(call);
    void Promise.allSettled([call]).then(() => this.calls.delete(call));
    return call;
  }
}
