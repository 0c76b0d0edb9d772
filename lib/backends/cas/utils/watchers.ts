import { EventEmitter } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';

/** How often watchers are called while the store receives no changes. */
const POLL_EVERY_MS = 100;
const LONGEST_PAUSE_MS = 30_000;

/** Any program may send a topic, and Node would throw an event with the name `error`. */
const eventOf = (topic: string): string => `change of ${topic}`;

/**
 * Receives changes on a connection, and calls `notify` with the topic of each. Calls `connected` once nothing will be
 * missed from then on. Rejects when the connection is lost, or when `connection` is aborted.
 */
export type Receive = (
  connection: AbortController,
  connected: () => void,
  notify: (topic: string) => void,
) => Promise<void>;

/**
 * The watchers of a store that receives all changes on one connection, which is replaced when it is lost. Each watcher
 * has a topic. While there is no connection, all watchers are called every 100 ms instead, so that their claims ask.
 */
export class Watchers {
  private readonly watchers = new EventEmitter().setMaxListeners(0);
  private running: Promise<void> | undefined;
  private connection = new AbortController();
  private isClosed = false;

  constructor(private readonly receive: Receive) {}

  /** Calls `changed` after each change of the topic, until the returned function is called. */
  add(topic: string, changed: () => void): () => void {
    this.watchers.on(eventOf(topic), changed);
    this.running ??= this.run();
    return () => void this.watchers.off(eventOf(topic), changed);
  }

  async close(): Promise<void> {
    this.isClosed = true;
    this.connection.abort();
    await this.running;
  }

  private async run(): Promise<void> {
    const notifyAll = (): void => this.watchers.eventNames().forEach((event) => this.watchers.emit(event));
    for (let failures = 0; !this.isClosed; failures += 1) {
      // Timers do not keep the process alive, because a waiting caller has some of its own for that.
      const polling = setInterval(notifyAll, POLL_EVERY_MS).unref();
      const connected = (): void => {
        failures = 0;
        clearInterval(polling);
        // Changes may have been missed before.
        notifyAll();
      };
      this.connection = new AbortController();
      try {
        if (failures > 0) await sleep(pauseMs(failures), undefined, { signal: this.connection.signal, ref: false });
        await this.receive(this.connection, connected, (topic) => this.watchers.emit(eventOf(topic)));
      } catch {
        // Not reported here. The calls of the claims report the error.
      }
      clearInterval(polling);
    }
  }
}

/** Half of it is random, so that processes which lost their connections together do not come back together. */
function pauseMs(failures: number): number {
  return Math.min(LONGEST_PAUSE_MS, 50 * 2 ** Math.min(failures, 10)) * (0.5 + Math.random() / 2);
}
