import { until } from '../time/until.js';
import { type RedisServer, startRedisServer } from './redis-server.js';

const NAME = 'locks';

/**
 * Short periods, so that the sentinels find each other and a new primary quickly. Needs Redis 7 or later. A replica is
 * no candidate if its last answer is older than 5 ping periods, and while the primary is down it is asked once a
 * second.
 */
const SHORT_PERIODS = ['publish-period', 100, 'info-period', 200, 'ping-period', 400, 'ask-period', 100];
/** By default, a sentinel that was not scheduled for 2 s does nothing for 30 s. */
const TILT_SETTINGS = ['tilt-trigger', 15_000, 'tilt-period', 1_000];

export interface RedisSentinelOptions {
  /**
   * How long the primary may be silent before a sentinel takes it for dead, in milliseconds. Long, so that a busy
   * machine causes no failover.
   */
  readonly downAfterMs?: number;
}

/** Starts a primary, a replica of it, and three sentinels, and waits until the sentinels know both. */
export async function startRedisSentinel({ downAfterMs = 10_000 }: RedisSentinelOptions = {}): Promise<RedisSentinel> {
  const started: RedisServer[] = [];
  const start = async (...options: Parameters<typeof startRedisServer>): Promise<RedisServer> => {
    const server = await startRedisServer(...options);
    started.push(server);
    return server;
  };
  try {
    // With a diskless synchronisation, the primary takes a new replica for online only after a second.
    const config = { 'repl-diskless-sync': 'no' };
    const primary = await start({ config });
    const replica = await start({ config: { ...config, replicaof: `127.0.0.1 ${primary.port}` } });
    // The sentinels start after that. A sentinel that asks the primary for its replicas too early asks again only after
    // 10 s.
    await until('the replica follows', async () => (await primary.admin.info('replication')).includes('state=online'));
    const monitoring = {
      sentinel: [
        `monitor ${NAME} 127.0.0.1 ${primary.port} 2`,
        `down-after-milliseconds ${NAME} ${downAfterMs}`,
        `failover-timeout ${NAME} 2000`,
      ],
    };
    const sentinels = await Promise.all([1, 2, 3].map(() => start({ config: monitoring, sentinel: true })));
    const setUp = new RedisSentinel(primary, replica, sentinels);
    await setUp.ready();
    return setUp;
  } catch (error) {
    await Promise.all(started.map((server) => server.stop()));
    throw error;
  }
}

export class RedisSentinel {
  /** Options for `new Redis(options)`. */
  readonly options: { readonly name: string; readonly sentinels: { host: string; port: number }[] };

  constructor(
    /** The current primary. */
    public master: RedisServer,
    public replica: RedisServer,
    readonly sentinels: readonly RedisServer[],
  ) {
    this.options = { name: NAME, sentinels: sentinels.map(({ port }) => ({ host: '127.0.0.1', port })) };
  }

  async ready(): Promise<void> {
    await Promise.all(
      this.sentinels.map(async ({ admin }) => {
        // Redis 6 does not know this command. Without it, a failover takes some seconds longer.
        await admin.call('SENTINEL', 'DEBUG', ...SHORT_PERIODS, ...TILT_SETTINGS).catch(() => undefined);
        await until('a sentinel knows the replica and the other sentinels', async () => {
          const fields = (await admin.call('SENTINEL', 'MASTER', NAME)) as string[];
          const fact = (name: string): string => fields[fields.indexOf(name) + 1]!;
          return fact('num-slaves') === '1' && fact('num-other-sentinels') === '2' && fact('flags') === 'master';
        });
        // Clients ignore a sentinel with this flag.
        await until(
          'a sentinel is connected to the others',
          async () => !String(await admin.call('SENTINEL', 'SENTINELS', NAME)).includes('disconnected'),
        );
      }),
    );
  }

  /**
   * Kills the primary and waits until the replica has replaced it and all sentinels say so. The old primary
   * acknowledges the writes of `lost`, and the new one never gets them. `lost` must end within a few seconds.
   */
  async failover(lost?: () => Promise<unknown>): Promise<void> {
    const { master: primary, replica } = this;
    if (lost !== undefined) {
      // The connection is cut, too. Otherwise the replica would find the writes in its socket when it resumes.
      replica.pause();
      await primary.admin.client('KILL', 'TYPE', 'REPLICA');
      await lost();
    }
    await primary.kill();
    replica.resume();
    for (const { admin } of this.sentinels) await admin.call('SENTINEL', 'SET', NAME, 'down-after-milliseconds', 500);
    await until('all sentinels name the new primary', async () => {
      const named = this.sentinels.map(({ admin }) => admin.call('SENTINEL', 'GET-MASTER-ADDR-BY-NAME', NAME));
      const ports = (await Promise.all(named)).map((address) => Number((address as string[])[1]));
      return ports.every((port) => port === replica.port) && (await replica.admin.role())[0] === 'master';
    });
    this.master = replica;
    this.replica = primary;
  }

  async stop(): Promise<void> {
    await Promise.all([this.master, this.replica, ...this.sentinels].map((server) => server.stop()));
  }
}
