import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Redis } from 'ioredis';
import { until } from '../time/until.js';
import { findFreePort } from './free-port.js';
import { type ServerCommand, TestServer, startWithRetry } from './test-server.js';

/** Settings of redis.conf. An array gives one line for each value. */
export type RedisConfig = Readonly<Record<string, string | number | readonly string[]>>;

export interface RedisServerOptions {
  /** A function is called again for each attempt, because another process may have taken a port. */
  readonly config?: RedisConfig | (() => RedisConfig | Promise<RedisConfig>);
  readonly sentinel?: boolean;
  /** Variables in addition to the environment of this process. */
  readonly env?: NodeJS.ProcessEnv;
  /** Path of another version of the server. Default: `redis-server`. */
  readonly program?: string;
}

/** Starts a Redis server on a free loopback port. It stores nothing on disk unless `config` says so. */
export function startRedisServer(options: RedisServerOptions = {}): Promise<RedisServer> {
  return startWithRetry(async () => {
    const config = typeof options.config === 'function' ? await options.config() : options.config;
    return new RedisServer(await findFreePort(), config, options);
  });
}

/** Waits until the replica has all writes that the primary has made so far. */
export async function untilReplicated(primary: RedisServer, replica: RedisServer): Promise<void> {
  const readOffset = async ({ admin }: RedisServer): Promise<number> =>
    Number(/master_repl_offset:(\d+)/.exec(await admin.info('replication'))![1]);
  const offset = await readOffset(primary);
  await until('the replica has all writes', async () => (await readOffset(replica)) >= offset);
}

export class RedisServer extends TestServer {
  readonly url: string;
  /** A client that is connected while the server runs. */
  readonly admin: Redis;
  private readonly configuration = join(this.folder, 'redis.conf');
  private readonly args: readonly string[];
  private readonly env: NodeJS.ProcessEnv;
  private readonly program: string;

  constructor(
    readonly port: number,
    config: RedisConfig = {},
    { sentinel = false, env = {}, program = 'redis-server' }: Omit<RedisServerOptions, 'config'> = {},
  ) {
    super('redis');
    this.env = env;
    this.program = program;
    this.url = `redis://127.0.0.1:${port}`;
    const withoutStorage = sentinel ? {} : { save: '', appendonly: 'no' };
    writeFileSync(
      this.configuration,
      formatConfig({ port, bind: '127.0.0.1', dir: this.folder, ...withoutStorage, ...config }),
    );
    this.args = sentinel ? [this.configuration, '--sentinel'] : [this.configuration];
    this.admin = new Redis({
      port,
      host: '127.0.0.1',
      ...('requirepass' in config && { password: String(config['requirepass']) }),
      lazyConnect: true,
      // For this time, a closed client keeps the process alive. The default is 2 s.
      disconnectTimeout: 10,
      // A replica that is promoted disconnects all clients. But while the server is down, another process may use its
      // port.
      retryStrategy: () => (this.isAlive ? 25 : null),
    });
    this.admin.on('error', () => undefined);
  }

  override async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    await super.kill(signal);
    await until('the admin client is disconnected', () => ['wait', 'end'].includes(this.admin.status));
  }

  override async restart(): Promise<void> {
    await super.restart();
    await this.admin.connect();
  }

  override async stop(): Promise<void> {
    this.admin.disconnect();
    await super.stop();
  }

  protected command(): ServerCommand {
    const { args, env } = this;
    return { command: this.program, args, debianPackage: 'redis-server', env, isReady: () => this.isReady() };
  }

  private async isReady(): Promise<boolean> {
    // Another program on the port may never answer.
    const probe = this.admin.duplicate({ retryStrategy: () => null, maxRetriesPerRequest: 0, socketTimeout: 1_000 });
    probe.on('error', () => undefined);
    try {
      return (await probe.info('server')).includes(`config_file:${this.configuration}\r\n`);
    } finally {
      probe.disconnect();
    }
  }
}

function formatConfig(config: RedisConfig): string {
  const all = Object.entries(config).flatMap(([name, value]) =>
    [value].flat().map((each) => `${name} ${each === '' ? '""' : each}`),
  );
  return `${all.join('\n')}\n`;
}
