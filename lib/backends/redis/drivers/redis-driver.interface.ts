export type Arguments = readonly (string | number)[];

/** What locks use of `ioredis` or of the package `redis`: it finds the servers, logs in and encodes commands. */
export interface Driver {
  readonly cluster: boolean;
  /** Whether `Client.send` writes to the socket before it returns. */
  readonly writesAtOnce: boolean;
  /** Returns the addresses of all primaries. */
  primaries(): Promise<readonly string[]>;
  /** Connects a new client, with the present login of the application. Resolves when it is logged in. */
  connect(address: string, listeners: ClientListeners): Promise<unknown>;
}

/** A client of one server, which never connects again. */
export interface Client {
  /** Sends a command. The server answers each one, also a subscription that it has already. */
  send(command: string, args: Arguments): Promise<unknown>;
  /** Disconnects, and rejects all requests. */
  end(): void;
}

export interface ClientListeners {
  /** The client is connected, but not logged in yet. Before that, it cannot be ended. */
  readonly connected: (client: Client) => void;
  readonly failed: (reason: Error) => void;
  readonly message: (channel: string, message: string) => void;
}

export interface Server {
  readonly host: string;
  readonly port: number;
}

export function addressOf({ host, port }: Server): string {
  return `${host}:${port}`;
}

export function serverOf(address: string): Server {
  const colon = address.lastIndexOf(':');
  return { host: address.slice(0, colon), port: Number(address.slice(colon + 1)) };
}
