import type { ClockDriftOptions } from '../cas/cas.backend.js';

/** A `MongoClient` of any copy of the `mongodb` driver, including the copy that Mongoose installs. */
export interface MongoClientLike {
  db(name?: string): { readonly databaseName: string };
}

/** A `Connection` of Mongoose. */
export interface MongooseConnectionLike {
  readonly name: string;
  asPromise(): Promise<unknown>;
  getClient(): MongoClientLike;
}

/** The options of `MongoBackend`. Exactly one of `url`, `client` and `connection` is required. */
export interface MongoBackendOptions extends ClockDriftOptions {
  /**
   * The URL of the database, such as `mongodb://user:password@host:27017/database` or `mongodb+srv://…`. It needs the
   * package `mongodb`. The backend creates its own client, and closes that client when it is idle or closed. A URL
   * without a database needs the option `database`.
   */
  readonly url?: string | undefined;
  /**
   * An existing `MongoClient`. The backend does not reconfigure or close the client. Close it yourself in a
   * shutdown hook, after your last use of a lock.
   */
  readonly client?: MongoClientLike | undefined;
  /** An existing Mongoose connection, which may still be opening. The backend does not reconfigure or close it. */
  readonly connection?: MongooseConnectionLike | undefined;
  /**
   * The name of the database. Default: the database of the URL, the client or the connection. It is required if `url`
   * names no database.
   */
  readonly database?: string | undefined;
  /** The name of the collection. The backend creates it on first use. Default: `'nestjs_locked'`. */
  readonly collection?: string | undefined;
  /**
   * How long the backend waits for a connection, and then for the response to a command, in milliseconds. A command
   * that times out is retried. The server counts this time from the arrival of the command, so it may run the command
   * for up to one more timeout, which is safe. Time in which the event loop is blocked does not count. Default: 3000.
   */
  readonly commandTimeoutMs?: number | undefined;
}
