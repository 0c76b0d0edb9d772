import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { MongoClient } from 'mongodb';
import { installFromCondaForge } from '../../../tools/conda-forge.mjs';
import { MONGODB_VERSION } from '../../../tools/requirements.mjs';
import { findFreePort } from './free-port.js';
import { type MongoDbEndpoint, startMongoDb } from './mongodb-server.js';
import { type ServerCommand, startWithRetry, TestServer } from './test-server.js';

/** Starts a config server, shards of one member each, and their router. */
export async function startShardedCluster(shardCount: number): Promise<MongoDbEndpoint> {
  const members: TestServer[] = [];
  let router: MongoRouter | undefined;
  const startReplicaSet = async (replicaSetName: string, role: string): Promise<string> => {
    const server = await startMongoDb({ replicaSetName, args: [role] });
    members.push(server);
    return `${replicaSetName}/127.0.0.1:${server.port}`;
  };
  const stop = async (): Promise<void> => {
    await router?.stop();
    await Promise.all(members.map((member) => member.stop()));
  };
  try {
    const config = await startReplicaSet('config', '--configsvr');
    const shards: string[] = [];
    while (shards.length < shardCount) shards.push(await startReplicaSet(`shard${shards.length}`, '--shardsvr'));
    router = await startWithRetry(async () => new MongoRouter(await findFreePort(), config));
    for (const shard of shards) await router.client.db('admin').command({ addShard: shard });
    return { port: router.port, url: router.url, client: router.client, stop };
  } catch (error) {
    await stop();
    throw error;
  }
}

/** One `mongos`. */
class MongoRouter extends TestServer {
  /** URL of the database `test`. */
  readonly url: string;
  /** Client for the commands of a test. `stop` closes it. */
  readonly client: MongoClient;

  constructor(
    readonly port: number,
    private readonly configServer: string,
  ) {
    super('mongos');
    this.url = `mongodb://127.0.0.1:${port}/test`;
    this.client = new MongoClient(this.url);
  }

  override async stop(): Promise<void> {
    await this.client.close();
    await super.stop();
  }

  protected command(): ServerCommand {
    return {
      command: join(installFromCondaForge('mongodb', MONGODB_VERSION), 'bin/mongos'),
      args: ['--bind_ip=127.0.0.1', `--port=${this.port}`, '--nounixsocket', `--configdb=${this.configServer}`],
      isReady: async () => readFileSync(join(this.folder, 'server.log'), 'utf8').includes('Waiting for connections'),
    };
  }
}
