import type { Arguments } from './drivers/redis-driver.interface.js';

/** How a backend reaches its servers: `RedisServers`, or a simulated server. */
export interface RedisPort {
  /** Whether keys are spread over several primaries. */
  readonly cluster: boolean;
  /** Whether `run` would write to the socket now, before it returns. */
  readonly writesAtOnce: boolean;
  /** Runs the script `lua/calls.ts` once. After a rejection it may have run, or may still run. */
  run(keys: readonly string[], args: Arguments): Promise<unknown>;
  /**
   * Resolves when the server has confirmed the subscription, also if there was one before. If the server does not
   * answer, the connection is replaced.
   */
  subscribe(channel: string): Promise<void>;
  /** Replaces the connection for messages, because it leads to a former primary. */
  reconnectMessages(): void;
  /** Returns what the server says in reply to `INFO`. */
  info(): Promise<string>;
  /** Returns the names of the keys that match, each at least once. */
  scan(match: string): AsyncIterable<string>;
  close(): void;
}

export interface RedisPortListeners {
  readonly message: (channel: string, message: string) => void;
  /** A subscription has ended, for example with its connection. The channel should be subscribed again. */
  readonly unsubscribed: (channel: string) => void;
  /** A connection for commands is ready, for the first time or again. */
  readonly commandsReady: () => void;
}
