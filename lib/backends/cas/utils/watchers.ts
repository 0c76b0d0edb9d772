import { EventEmitter } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';

/** How often all watchers are called while there is no connection for notifications. */
const POLL_INTERVAL_MS = 100;
const MAX_RECONNECT_DELAY_MS = 30_000;

/**
 * Returns the event name for a topic, which is the string that identifies a key in a notification. The prefix is needed
 * because any program can send the topic `error`, and an EventEmitter throws for an event with that name.
 */
const toEventName = (topic: string): string => `change of ${topic}`;

/**
 * Opens a connection for notifications, and calls `notify` with the topic of each change. Calls `onConnected` as soon
 * as no further change can be missed. Rejects when the connection is lost or `connection` is aborted.
 */
export type ChangeReceiver = (
  connection: AbortController,
  onConnected: () => void,
  notify: (topic: string) => void,
) => Promise<void>;

/**
 * Receives the changes of a store on a single connection, and passes each change to the watchers of its topic.
 * Reconnects when the connection is lost. While there is no connection, all watchers are called every 100 ms, so that
 * their claims poll the store.
 */
export class Watchers {
  private readonly emitter = new EventEmitter().setMaxListeners(0);
  private receiveLoop: Promise<void> | undefined;
  private connection = new AbortController();
  private isClosed = false;

  constructor(private readonly receive: ChangeReceiver) {}

  /** Calls `onChange` after each change of the topic, until the returned function is called. */
  add(topic: string, onChange: () => void): () => void {
    this.emitter.on(toEventName(topic), onChange);
    this.receiveLoop ??= this.runReceiveLoop();
    return () => void this.emitter.off(toEventName(topic), onChange);
  }

  async close(): Promise<void> {
    this.isClosed = true;
    this.connection.abort();
    await this.receiveLoop;
  }

  private async runReceiveLoop(): Promise<void> {
    const notifyAll = (): void => this.emitter.eventNames().forEach((event) => this.emitter.emit(event));
    for (let failures = 0; !this.isClosed; failures += 1) {
      // These timers need not keep the process alive, because the timer of a waiting caller does that.
      const polling = setInterval(notifyAll, POLL_INTERVAL_MS).unref();
      const onConnected = (): void => {
        failures = 0;
        clearInterval(polling);
        // Wake all watchers, because changes may have been missed while there was no connection.
        notifyAll();
      };
      this.connection = new AbortController();
      try {
        if (failures > 0)
          await sleep(getReconnectDelayMs(failures), undefined, { signal: this.connection.signal, ref: false });
        await this.receive(this.connection, onConnected, (topic) => this.emitter.emit(toEventName(topic)));
      } catch {
        // Ignore the error and reconnect. If the store is down, the requests of the claims report the outage.
      }
      clearInterval(polling);
    }
  }
}

/**
 * Returns an exponential backoff with jitter, so that processes that were disconnected together do not all reconnect at
 * the same time.
 */
function getReconnectDelayMs(failures: number): number {
  return Math.min(MAX_RECONNECT_DELAY_MS, 50 * 2 ** Math.min(failures, 10)) * (0.5 + Math.random() / 2);
}
