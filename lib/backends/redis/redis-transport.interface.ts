import type { CommandArguments } from './drivers/redis-driver.interface.js';

/**
 * Resolves when this many standbys have what a command has written. Rejects if they do not confirm that in time, or if
 * the connection of the command has closed. Call it after the reply to the command.
 */
export type ConfirmWrite = (minReplicas: number) => Promise<void>;

/** Is called each time that a command is sent, which a redirect repeats. The last call belongs to the reply. */
export type OnSent = (confirm: ConfirmWrite) => void;

/** The connection of a backend to its servers. Implemented by `RedisRouter`, and by a simulated server in tests. */
export interface RedisTransport {
  /** Whether keys are spread over several primaries. */
  readonly isCluster: boolean;
  /**
   * Runs the script of `calls.lua.ts`, without retries. If the promise rejects, the script may have run or may still
   * run.
   */
  runScript(keys: readonly string[], args: CommandArguments, onSent?: OnSent): Promise<unknown>;
  /**
   * Subscribes to the channel, and resolves when the server has confirmed the subscription. Waits for a response even
   * if the channel is already subscribed. If the server does not respond, the connection is replaced.
   */
  subscribe(channel: string): Promise<void>;
  /** Replaces the subscriber connections. Used when such a connection still leads to a former primary. */
  reconnectSubscriber(): void;
  /** Rejects with a LockConfigError if the server of a bucket forbids a command that the script needs. */
  verifyPermissions(keyPrefix: string): Promise<void>;
  /** Rejects with a LockConfigError if the server of a bucket refuses `WAIT`. */
  verifyWait(keyPrefix: string): Promise<void>;
  /** Returns the replies to `INFO`, of any one primary or of all. */
  info(primaries: 'any' | 'all'): Promise<string[]>;
  /** Yields the keys that match the glob pattern. A key may be yielded more than once. */
  scan(match: string): AsyncIterable<string>;
  close(): void;
}

/** The callbacks through which a transport reports events to the backend. */
export interface RedisTransportListeners {
  /** Called for each pub/sub message. */
  readonly onMessage: (channel: string, message: string) => void;
  /**
   * Called when a subscription was lost, for example because its connection closed. The backend should subscribe again.
   */
  readonly onUnsubscribed: (channel: string) => void;
  /** Called whenever a command connection becomes ready, including after a reconnect. */
  readonly onCommandConnectionReady: () => void;
}
