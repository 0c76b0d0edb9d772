import { AsyncResource } from 'node:async_hooks';
import { channel } from 'node:diagnostics_channel';
import type { EventOrigin, Happening, LockEvent, LockListener } from './lock-event.interface.js';

/**
 * The channel of `node:diagnostics_channel` with the events of all lock managers of the process, for code that has no
 * manager at hand: `subscribe('nestjs-locked', (event) => …)`, with a LockEvent.
 *
 * All types share one channel, because a timeline or a count needs most of them in order, and one check tells whether
 * there is a subscriber. Node reports a subscriber that throws as an uncaught exception. Locks are not affected.
 */
const published = channel('nestjs-locked');

/**
 * Delivers the events of one lock manager, in order and after the step that they report. So a listener may acquire,
 * release and close. A listener that throws causes a process warning and changes nothing else.
 */
export class LockEvents {
  private readonly listeners = new Set<LockListener>();
  private queue: LockEvent[] = [];

  /** `detached` runs the subscribers of the channel; see `Runtime`. */
  constructor(
    private readonly origin: EventOrigin,
    private readonly detached: (work: () => void) => void,
  ) {}

  /** Whether there is a listener. Check it before making an event. */
  get hasListeners(): boolean {
    return this.listeners.size > 0 || published.hasSubscribers;
  }

  subscribe(listener: LockListener): () => void {
    // The listener runs in the async context of the code that subscribed, and not in that of the locked code.
    const own: LockListener = AsyncResource.bind((event: LockEvent) => deliver(listener, event));
    this.listeners.add(own);
    return () => void this.listeners.delete(own);
  }

  emit(happening: Happening): void {
    if (this.queue.length === 0) queueMicrotask(() => this.flush());
    const { service, backend } = this.origin;
    // The spread comes last, here and wherever events are made: each property after a spread costs Node 20 a
    // microsecond.
    this.queue.push({ service, backend, ...happening });
  }

  private flush(): void {
    const due = this.queue;
    this.queue = [];
    for (const event of due) {
      for (const listener of this.listeners) listener(event);
      if (published.hasSubscribers) this.detached(() => published.publish(event));
    }
  }
}

function deliver(listener: LockListener, event: LockEvent): void {
  const warn = (error: unknown): void => {
    const problem = error instanceof Error ? error.message : typeof error;
    process.emitWarning(`a listener of lock events threw on '${event.type}': ${problem}`, 'LockListenerWarning');
  };
  try {
    const result: unknown = listener(event);
    if (result instanceof Promise) result.catch(warn);
  } catch (error) {
    warn(error);
  }
}
