import { EventEmitter } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';

/** How often all watchers are called while there is no connection for notifications. */
const POLL_INTERVAL_MS = 100;
/** The first interval after an idle time, for a store with `pollsEarly`. */
const EARLY_POLL_INTERVAL_MS = 10;
/** Between these two limits, the interval is this fraction of the time since the polling began. */
const POLL_BACKOFF_FRACTION = 1 / 4;
const MAX_RECONNECT_DELAY_MS = 30_000;
/** How long the connection stays open after the last watcher was removed, so that the next one can reuse it. */
const IDLE_TIMEOUT_MS = 4_000;

/**
 * Returns the event name for a topic, which is the string that identifies a key in a notification. The prefix is needed
 * because any program can send the topic `error`, and an EventEmitter throws for an event with that name.
 */
const toEventName = (topic: string): string => `change of ${topic}`;

/**
 * Opens a connection for notifications, and calls `notify` with the topic of each change (and its `head`, see
 * `CasStore.watch`). Calls `onConnected` as soon as no further change can be missed. Rejects when the connection is
 * lost or `connection` is aborted.
 */
export type ChangeReceiver = (
  connection: AbortController,
  onConnected: () => void,
  notify: (topic: string, head?: Uint8Array) => void,
) => Promise<void>;

/**
 * Receives the changes of a store on a single connection, and passes each change to the watchers of its topic.
 * Reconnects when the connection is lost. While there is no connection, all watchers are called every 100 ms, so that
 * their claims poll the store.
 *
 * Without watchers, the connection is closed after a few seconds, and a lost one is not replaced. An idle process
 * therefore sends nothing, and a serverless database can sleep.
 */
export class Watchers {
  private readonly emitter = new EventEmitter().setMaxListeners(0);
  private watcherCount = 0;
  private receiveLoop: Promise<void> | undefined;
  private connection = new AbortController();
  private idleTimer: NodeJS.Timeout | undefined;
  /** How many connections have ended or failed since the last one was established. */
  private failures = 0;
  /** The monotonic time before which no connection is opened. It also applies to the connection for a new watcher. */
  private reconnectAt = -Infinity;
  private isClosed = false;

  /**
   * @param options.pollsEarly Whether the watchers are called sooner while the first connection after an idle time is
   * being opened. Set it if that takes longer than a short wait for a lock.
   */
  constructor(
    private readonly receive: ChangeReceiver,
    private readonly options = { pollsEarly: false },
  ) {}

  /** Calls `onChange` after each change of the topic, until the returned function is called. */
  add(topic: string, onChange: (head?: Uint8Array) => void): () => void {
    let isRemoved = false;
    this.emitter.on(toEventName(topic), onChange);
    this.watcherCount += 1;
    clearTimeout(this.idleTimer);
    this.receiveLoop ??= this.runReceiveLoop();
    return () => {
      if (isRemoved) return;
      isRemoved = true;
      this.emitter.off(toEventName(topic), onChange);
      this.watcherCount -= 1;
      if (this.watcherCount === 0) this.idleTimer = setTimeout(() => this.connection.abort(), IDLE_TIMEOUT_MS).unref();
    };
  }

  async close(): Promise<void> {
    this.isClosed = true;
    clearTimeout(this.idleTimer);
    this.connection.abort();
    await this.receiveLoop;
  }

  private get needsConnection(): boolean {
    return this.watcherCount > 0 && !this.isClosed;
  }

  private async runReceiveLoop(): Promise<void> {
    const notifyAll = (): void => this.emitter.eventNames().forEach((event) => this.emitter.emit(event));
    // Watchers that lose their connection get no early polls, because the store may be overloaded.
    for (let isEarly = this.options.pollsEarly; this.needsConnection; isEarly = false) {
      const stopPolling = startPolling(notifyAll, isEarly ? EARLY_POLL_INTERVAL_MS : POLL_INTERVAL_MS);
      const onConnected = (): void => {
        this.failures = 0;
        stopPolling();
        // Wake all watchers, because changes may have been missed while there was no connection.
        notifyAll();
      };
      await this.connectAndReceive(onConnected).catch(() => {
        // Ignore the error and reconnect. If the store is down, the requests of the claims report the outage.
      });
      stopPolling();
    }
    this.receiveLoop = undefined;
  }

  /** Waits for the end of the backoff, and receives changes on a new connection if one is still needed then. */
  private async connectAndReceive(onConnected: () => void): Promise<void> {
    this.connection = new AbortController();
    const delayMs = this.reconnectAt - performance.now();
    if (delayMs > 0) await sleep(delayMs, undefined, { signal: this.connection.signal, ref: false });
    if (!this.needsConnection) return;
    try {
      await this.receive(this.connection, onConnected, (topic, head) => this.emitter.emit(toEventName(topic), head));
    } finally {
      this.failures += 1;
      this.reconnectAt = performance.now() + getReconnectDelayMs(this.failures);
    }
  }
}

/** Calls `poll` at intervals that grow from `minIntervalMs` to `POLL_INTERVAL_MS`. Returns a function that stops it. */
function startPolling(poll: () => void, minIntervalMs: number): () => void {
  let timer: NodeJS.Timeout;
  const schedule = (elapsedMs: number): void => {
    const backoffMs = Math.floor(elapsedMs * POLL_BACKOFF_FRACTION);
    const intervalMs = Math.min(POLL_INTERVAL_MS, Math.max(minIntervalMs, backoffMs));
    // This timer need not keep the process alive, because the timer of a waiting caller does that.
    timer = setTimeout(() => {
      schedule(elapsedMs + intervalMs);
      poll();
    }, intervalMs).unref();
  };
  schedule(0);
  return () => clearTimeout(timer);
}

/**
 * Returns an exponential backoff with jitter, so that processes that were disconnected together do not all reconnect at
 * the same time.
 */
function getReconnectDelayMs(failures: number): number {
  return Math.min(MAX_RECONNECT_DELAY_MS, 50 * 2 ** Math.min(failures, 10)) * (0.5 + Math.random() / 2);
}
