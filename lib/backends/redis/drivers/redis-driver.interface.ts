/** The arguments of a Redis command, without its name. */
export type CommandArguments = readonly (string | number)[];

/**
 * An adapter for a client library, `ioredis` or `redis`. The library discovers the servers, authenticates and encodes
 * commands.
 *
 * @internal
 */
export interface RedisDriver {
  readonly isCluster: boolean;
  /** The connect timeout that the application has set for its client, in milliseconds. */
  readonly connectTimeoutMs: number | undefined;
  /**
   * Returns the addresses of all primaries. If there is only one primary and the client library finds it by itself,
   * returns a placeholder instead of an address.
   */
  findPrimaries(attempt: ConnectAttempt): Promise<readonly string[]>;
  /** Connects a new client with the application's current credentials. Resolves when the client is authenticated. */
  connect(address: string, listeners: ClientListeners, attempt: ConnectAttempt): Promise<DriverClient>;
}

/**
 * One attempt to connect. It has no timeout of its own, because `RedisConnector` limits the time.
 *
 * @internal
 */
export interface ConnectAttempt {
  /** Closes all sockets that the attempt has opened, at any stage, and rejects the requests in flight. */
  readonly signal: AbortSignal;
  /** Is 0 unless earlier attempts hang, and then counts them, so that each can begin with another server. */
  readonly index: number;
}

/**
 * Returns the order in which an attempt asks the sentinels or nodes. An attempt does not get past a silent one, so each
 * begins with another. Every second attempt begins with a configured one, however many remembered ones are silent.
 *
 * @internal
 */
export function orderSeeds<T>(configured: readonly T[], remembered: readonly T[], { index }: ConnectAttempt): T[] {
  const lists = remembered.length === 0 ? [configured] : [configured, remembered];
  return rotate(lists, index).flatMap((seeds) => rotate(seeds, Math.floor(index / lists.length)));
}

function rotate<T>(items: readonly T[], count: number): T[] {
  const start = count % items.length;
  return [...items.slice(start), ...items.slice(0, start)];
}

/**
 * A client that is connected to one server, and never reconnects.
 *
 * @internal
 */
export interface DriverClient {
  /**
   * Sends a command. Always waits for a response from the server, even if the command subscribes to a channel that is
   * already subscribed.
   */
  send(command: string, args: CommandArguments): Promise<unknown>;
}

/**
 * The callbacks through which a driver reports the events of one client.
 *
 * @internal
 */
export interface ClientListeners {
  /** Called when the connection has failed, or leads to the wrong server. */
  readonly onError: (reason: Error) => void;
  readonly onMessage: (channel: string, message: string) => void;
}

/** @internal */
export interface ServerAddress {
  readonly host: string;
  readonly port: number;
}

/**
 * Returns the address as `host:port`.
 *
 * @internal
 */
export function formatAddress({ host, port }: ServerAddress): string {
  return `${host}:${port}`;
}

/**
 * Parses `host:port`. The host may be an IPv6 address.
 *
 * @internal
 */
export function parseAddress(address: string): ServerAddress {
  const colon = address.lastIndexOf(':');
  return { host: address.slice(0, colon), port: Number(address.slice(colon + 1)) };
}
