import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { type Db, MongoClient } from 'mongodb';
import { installFromCondaForge } from '../../../tools/conda-forge.mjs';
import { MONGODB_VERSION } from '../../../tools/requirements.mjs';
import { until } from '../time/until.js';
import { findFreePort } from './free-port.js';
import { type ServerCommand, TestServer, startWithRetry } from './test-server.js';

export const REPLICA_SET_NAME = 'rs';

export interface MongoDbOptions {
  /** Starts a server without a replica set, which has no change streams and no transactions. */
  readonly standalone?: boolean;
  /** Default: `REPLICA_SET_NAME`. */
  readonly replicaSetName?: string;
  /** A version that conda-forge has. */
  readonly version?: string;
  /** Further command-line options of the server. */
  readonly args?: readonly string[];
  /** Variables in addition to the environment of this process. */
  readonly env?: NodeJS.ProcessEnv;
}

/** What a test needs of a server or of a sharded cluster. */
export type MongoDbEndpoint = Pick<MongoDbServer, 'port' | 'url' | 'client' | 'stop'>;

/** Starts a MongoDB server on a free loopback port, by default as the primary of a replica set of one. */
export async function startMongoDb(options: MongoDbOptions = {}): Promise<MongoDbServer> {
  const server = await startWithRetry(async () => new MongoDbServer(await findFreePort(), options));
  if (options.standalone) return server;
  try {
    const members = [{ _id: 0, host: `127.0.0.1:${server.port}` }];
    await server.admin.command({ replSetInitiate: { _id: options.replicaSetName ?? REPLICA_SET_NAME, members } });
    await server.untilPrimary();
    return server;
  } catch (error) {
    await server.stop();
    throw error;
  }
}

/** One `mongod`. Unless it is standalone, it takes writes only after its replica set was initiated. */
export class MongoDbServer extends TestServer {
  /** URL of the database `test` on this server alone. More options can be appended with `&`. */
  readonly url: string;
  /** Client for the commands of a test. `stop` closes it. */
  readonly client: MongoClient;
  /** The database `admin` of that client. */
  readonly admin: Db;

  constructor(
    readonly port: number,
    private readonly options: MongoDbOptions = {},
  ) {
    super('mongodb');
    this.url = getMongoDbUrl(port);
    this.client = new MongoClient(this.url);
    this.admin = this.client.db('admin');
  }

  /** Waits until this server takes writes. After a restart, a member must first be elected again. */
  async untilPrimary(): Promise<void> {
    await until('MongoDB takes writes', async () => (await this.admin.command({ hello: 1 }))['isWritablePrimary']);
  }

  override async stop(): Promise<void> {
    // The client closes first. Right after a kill, it would look for the server for 30 s to end its sessions.
    this.resume();
    await this.client.close();
    await super.stop();
  }

  protected command(): ServerCommand {
    const {
      standalone,
      replicaSetName = REPLICA_SET_NAME,
      version = MONGODB_VERSION,
      args = [],
      env = {},
    } = this.options;
    return {
      command: join(installFromCondaForge('mongodb', version), 'bin/mongod'),
      args: [
        ...['--bind_ip=127.0.0.1', `--port=${this.port}`, `--dbpath=${this.folder}`, '--nounixsocket'],
        ...['--wiredTigerCacheSizeGB=0.25', '--setParameter=diagnosticDataCollectionEnabled=false'],
        // Expired documents are deleted each second instead of each minute, and tests can set fail points.
        ...['--setParameter=ttlMonitorSleepSecs=1', '--setParameter=enableTestCommands=1'],
        ...(standalone ? [] : [`--replSet=${replicaSetName}`, '--oplogSize=64']),
        ...args,
      ],
      env,
      // The log tells that this server has the port, and not another program.
      isReady: async () => readFileSync(join(this.folder, 'server.log'), 'utf8').includes('Waiting for connections'),
    };
  }
}

/** Returns the URL of the database `test` on one port, which may be that of a proxy. */
export function getMongoDbUrl(port: number): string {
  return `mongodb://127.0.0.1:${port}/test?directConnection=true`;
}
