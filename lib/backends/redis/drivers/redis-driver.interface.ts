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
  /** Whether `DriverClient.send` writes to the socket before it returns. */
  readonly writesSynchronously: boolean;
  /**
   * Returns the addresses of all primaries. If there is only one primary and the client library finds it by itself,
   * returns a placeholder instead of an address.
   */
  findPrimaries(): Promise<readonly string[]>;
  /** Connects a new client with the application's current credentials. Resolves when the client is authenticated. */
  connect(address: string, listeners: ClientListeners): Promise<unknown>;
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
  /** Closes the connection, and rejects all requests in flight. */
  disconnect(): void;
}

/**
 * The callbacks through which a driver reports the events of one client.
 *
 * @internal
 */
export interface ClientListeners {
  /** Called when the socket is connected, before authentication. The client cannot be disconnected any earlier. */
  readonly onConnected: (client: DriverClient) => void;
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
