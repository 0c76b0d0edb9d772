import type { Db, Document, MongoClient } from 'mongodb';
import { isLockError } from '../../errors/is-lock-error.js';
import { createBackendClosedError } from '../../errors/lock-config.error.js';
import { toNotSentError } from '../../errors/not-sent.error.js';
import { hideFromLoggers } from '../../utils/hide-from-loggers.js';
import { ResponseTimeouts } from '../../utils/response-timeouts.js';
import { WaitGroup } from '../../utils/wait-group.js';
import { waitWithTimeout } from '../../utils/wait-with-timeout.js';
import { DEFAULT_COMMAND_TIMEOUT_MS } from '../cas/utils/option-rules.js';
import { assertDriverSupported } from './assert-driver-supported.js';
import { type ClientHandle, type ClientSource, createClientSource } from './client-source.js';
import { classifyMongoError } from './mongo.errors.js';
import type { MongoBackendOptions } from './mongo.options.js';

/** How many commands of a store may be in flight. */
export const MAX_CONCURRENT_COMMANDS = 10;
/** How long an unused client stays open, in milliseconds. It sends heartbeats, and keeps the process alive. */
const IDLE_TIMEOUT_MS = 5_000;
/**
 * How many milliseconds longer than the server the client waits, so that the server's error usually arrives first. The
 * client's time includes the wait for a server and a connection, while `maxTimeMS` starts when the command arrives. So
 * a command may still be applied up to one more timeout after it was rejected. That is safe, because the outcome of
 * such a write counts as unknown, and the claim of a late join only delays others until it expires.
 */
const GRACE_PERIOD_MS = 250;
/** With `w: 'majority'`, a standalone MongoDB 8 answers before it has written its journal, despite `j`. */
const STANDALONE_WRITE_CONCERN = { w: 1, j: true };

/** The database of the locks, on a connected client. */
export interface Database {
  readonly client: MongoClient;
  readonly db: Db;
}

export interface ServerDescription {
  readonly maxWireVersion: number;
  readonly localTime: Date;
  /** Whether the server is neither a member of a replica set nor the router of a sharded cluster. */
  readonly isStandalone: boolean;
  /** Whether the server is the router of a sharded cluster, `mongos`. */
  readonly isRouter: boolean;
}

interface Hello {
  readonly maxWireVersion: number;
  readonly localTime: Date;
  readonly setName?: string;
  /** A member sends it instead of `setName` until its replica set is initiated. */
  readonly isreplicaset?: boolean;
  readonly msg?: string;
}

/** The fields which show that a write may not be durable, although the command itself has succeeded. */
interface WriteConcernResult {
  readonly writeConcernError?: { readonly code: number; readonly errmsg: string };
  /** A standalone server does not send it. */
  readonly operationTime?: unknown;
}

/** One period of using a client, from the first command until the client is idle. */
interface OpenClient {
  readonly handle: Promise<ClientHandle>;
  readonly connected: Promise<Database>;
  /** The result of `connected`, once it is known. */
  database?: Database;
}

/**
 * Runs commands on the primary, each with a timeout. It gets a client when one is needed, and releases the client when
 * it is idle.
 *
 * All commands go through `Db.command`. Unlike the driver's other methods, that method does not inherit the write
 * concern, the read preference or the BSON options of the client, and does not repeat a write.
 */
export class MongoConnection {
  readonly timeoutMs: number;
  private readonly majority: Document;
  private readonly source: ClientSource;
  private readonly databaseName: string | undefined;
  private readonly timeouts = new ResponseTimeouts();
  private readonly activeCalls = new WaitGroup();
  private readonly releases = new WaitGroup();
  private current: OpenClient | undefined;
  private lastConnectError: unknown;
  private idleTimer: NodeJS.Timeout | undefined;
  private isStandalone = false;
  private isClosed = false;

  /** @throws LockConfigError if an option is invalid. */
  constructor(options: MongoBackendOptions) {
    this.timeoutMs = Math.ceil(options.commandTimeoutMs ?? DEFAULT_COMMAND_TIMEOUT_MS);
    this.majority = { w: 'majority', j: true, wtimeout: this.timeoutMs };
    this.databaseName = options.database;
    // Two more connections are for the change stream and for listing keys. Without `waitQueueTimeoutMS`, closing the
    // client would wait for a new connection to a server that does not respond. The driver refuses a URL whose
    // `minPoolSize` is above `maxPoolSize`, so that option is replaced, too.
    this.source = createClientSource(options, {
      maxPoolSize: MAX_CONCURRENT_COMMANDS + 2,
      minPoolSize: 0,
      waitQueueTimeoutMS: this.timeoutMs,
    });
    hideFromLoggers(this, 'current');
  }

  /** The write concern with which a write survives a restart and a failover. It is valid after `describeServer`. */
  get durableWriteConcern(): Document {
    return this.isStandalone ? STANDALONE_WRITE_CONCERN : this.majority;
  }

  /** Asks the server what it is, which also decides `durableWriteConcern`. */
  async describeServer(): Promise<ServerDescription> {
    const { maxWireVersion, localTime, setName, isreplicaset, msg } = await this.run<Hello>({ hello: 1 });
    const isRouter = msg === 'isdbgrid';
    this.isStandalone = setName === undefined && !isreplicaset && !isRouter;
    return { maxWireVersion, localTime, isStandalone: this.isStandalone, isRouter };
  }

  /** Runs a command in the database of the locks. */
  run<Response>(command: Document): Promise<Response> {
    return this.withDatabase(({ db }) => this.send(db, command));
  }

  /** Runs a command in the database `admin`. `createCommand` gets the name of the database of the locks. */
  runAsAdmin<Response>(createCommand: (databaseName: string) => Document): Promise<Response> {
    return this.withDatabase(({ client, db }) => this.send(client.db('admin'), createCommand(db.databaseName)));
  }

  /**
   * Calls `work`, and keeps the client open until it has finished. Errors are converted by `classifyMongoError`.
   *
   * @throws NotSentError if the client does not connect.
   */
  async withDatabase<T>(work: (database: Database) => Promise<T>): Promise<T> {
    if (this.isClosed) throw createBackendClosedError('mongodb');
    this.activeCalls.add();
    try {
      const database = this.current?.database ?? (await this.connect());
      return await work(database).catch((error: unknown) => Promise.reject(classifyMongoError(error)));
    } finally {
      this.activeCalls.done();
      if (this.activeCalls.count === 0) this.restartIdleTimer();
    }
  }

  /** Returns the result of `start`. After `timeoutMs`, it aborts the signal and rejects. */
  async withTimeout<T>(timeoutMs: number, start: (signal: AbortSignal) => Promise<T>): Promise<T> {
    const controller = new AbortController();
    return waitWithTimeout(this.timeouts, timeoutMs, start(controller.signal), () => {
      controller.abort(new Error(`the server did not answer within ${timeoutMs} ms`));
      throw controller.signal.reason;
    });
  }

  /** Waits for the commands in flight, and releases the client. */
  async close(): Promise<void> {
    this.isClosed = true;
    await this.activeCalls.wait();
    clearTimeout(this.idleTimer);
    this.releaseClient();
    await this.releases.wait();
  }

  private async send<Response>(db: Db, command: Document): Promise<Response> {
    // Some drivers replace `maxTimeMS` with the client's `timeoutMS`, unless it is 0. Other clients do not get the
    // option, because even 0 turns off `waitQueueTimeoutMS` and `socketTimeoutMS`.
    const overrides = db.timeoutMS === undefined ? {} : { timeoutMS: 0 };
    const response: WriteConcernResult = await this.withTimeout(this.timeoutMs + GRACE_PERIOD_MS, (signal) =>
      db.command({ ...command, maxTimeMS: this.timeoutMs }, { ...overrides, readPreference: 'primary', signal }),
    );
    // Safety depends on this check, so it is not left to the driver.
    if (response.writeConcernError !== undefined) throw new Error(response.writeConcernError.errmsg);
    const { writeConcern } = command;
    const isDurable = writeConcern === this.majority || writeConcern === STANDALONE_WRITE_CONCERN;
    const expected = response.operationTime === undefined ? STANDALONE_WRITE_CONCERN : this.majority;
    if (isDurable && writeConcern !== expected) await this.assertStillDurable(writeConcern);
    return response as Response;
  }

  /** A server can be restarted with or without its replica set, and the driver then reconnects without an error. */
  private async assertStillDurable(writeConcern: Document): Promise<void> {
    // The write has been applied, so this reports an unknown outcome, even if `hello` fails with a permanent error.
    await this.describeServer().catch((cause: unknown) => {
      throw new Error('the server did not say whether it is standalone, so the write may not be durable', { cause });
    });
    if (writeConcern === this.durableWriteConcern) return;
    throw new Error('the server has joined or left a replica set, so the write may not be durable');
  }

  /** Waits for the client. After a timeout, the client keeps connecting for the next caller. */
  private async connect(): Promise<Database> {
    const { connected } = (this.current ??= this.openClient());
    try {
      return await this.withTimeout(this.timeoutMs, () => connected);
    } catch (error) {
      throw toNotSentError(classifyMongoError(isLockError(error) ? error : (this.lastConnectError ?? error)));
    }
  }

  private openClient(): OpenClient {
    this.lastConnectError = undefined;
    const handle = this.source((error) => (this.lastConnectError = error));
    const connect = async (): Promise<Database> => {
      try {
        const { client, databaseName, connect: connectClient } = await handle;
        await assertDriverSupported(client);
        // A client that has been released must not connect.
        if (this.current !== opened) throw new Error('the client was released');
        await connectClient();
        return (opened.database = { client, db: client.db(this.databaseName ?? databaseName) });
      } catch (error) {
        // A client that has failed to connect does not try again, so the next command needs a new one.
        if (this.current === opened) this.releaseClient();
        throw classifyMongoError(error);
      }
    };
    const opened: OpenClient = { handle, connected: connect() };
    return opened;
  }

  private restartIdleTimer(): void {
    const releaseIfIdle = (): void => {
      if (this.activeCalls.count === 0) this.releaseClient();
    };
    this.idleTimer = this.idleTimer?.refresh() ?? setTimeout(releaseIfIdle, IDLE_TIMEOUT_MS).unref();
  }

  private releaseClient(): void {
    if (this.current === undefined) return;
    const { handle } = this.current;
    this.current = undefined;
    this.releases.add();
    void this.withTimeout(this.timeoutMs + GRACE_PERIOD_MS, async () => (await handle).release())
      // If the client cannot be created or does not close in time, there is nothing more to do.
      .catch(() => undefined)
      .finally(() => this.releases.done());
  }
}
