import { setTimeout as sleep } from 'node:timers/promises';
import { TcpProxy } from '../../test/support/proxies/tcp-proxy.js';
import { startRedisServer } from '../../test/support/servers/redis-server.js';
import { POLL_MS } from '../contenders/contender.js';
import { listContenders, type Replica } from '../contenders/list-contenders.js';
import { formatEstimate, type Scenario } from '../page.js';
import { reportProgress } from '../report-progress.js';
import { estimate, ratio, runRounds, type RunSettings } from '../rounds.js';
import { readPackageVersions, readRedisVersion } from '../versions.js';

interface Load {
  readonly label: string;
  readonly freeKeys: number;
  readonly hasBusyKey?: boolean;
}

const DELAY_MS = 1;
const BUSY_REPLICAS = 8;
const BUSY_HOLD_MS = 5;
const NAMES = ['nestjs-locked', 'redlock'] as const;
const LOADS: readonly Load[] = [
  ...[1, 2, 5, 20, 500].map((freeKeys) => ({ label: `${freeKeys} free`, freeKeys })),
  { label: '1 busy and 9 free', freeKeys: 9, hasBusyKey: true },
];

let keyCount = 0;

export const lists: Scenario = {
  name: 'lists',
  title: 'Lists of keys on Redis',
  // The proxy reaches only a server on this machine.
  onRedis: false,
  async measure(_redisUrl, settings) {
    const server = await startRedisServer();
    const proxy = await TcpProxy.start(server.port);
    proxy.toClient.delay(DELAY_MS);
    const rounds = 2 * settings.rounds + 1;
    try {
      const results = [];
      for (const load of LOADS)
        results.push(await compare(load, `redis://127.0.0.1:${proxy.port}`, { ...settings, rounds }));
      return {
        text:
          `One caller locks a list of new keys in each call. With the busy key, ${BUSY_REPLICAS} replicas in one ` +
          `process do so, and hold their keys for ${BUSY_HOLD_MS} ms. A proxy delays each response by at least ` +
          `${DELAY_MS} ms. redlock takes all keys or none, and asks every ${POLL_MS} ms. Rounds: ${rounds}.`,
        chart: {
          title: 'Calls per second, relative to redlock',
          bars: Object.fromEntries(results.map(({ row, relative }) => [row.keys, relative.value])),
        },
        rows: results.map(({ row }) => row),
        versions: [`Redis ${await readRedisVersion(server.url)}`, ...readPackageVersions(['ioredis', 'redlock'])],
      };
    } finally {
      proxy.close();
      await server.stop();
    }
  },
};

async function compare(load: Load, url: string, settings: RunSettings) {
  reportProgress(`  ${load.label}`);
  const samples = await runRounds(NAMES, settings, async (name) => {
    const length = load.hasBusyKey ? BUSY_REPLICAS : 1;
    const replicas = await Promise.all(Array.from({ length }, () => listContenders[name](url)));
    await measureRate(load, replicas, settings.measurementMs / 3);
    const perSecond = await measureRate(load, replicas, 2 * settings.measurementMs);
    await Promise.all(replicas.map((replica) => replica.close()));
    return { perSecond };
  });
  const [own, other] = [samples('nestjs-locked', 'perSecond'), samples('redlock', 'perSecond')];
  const relative = ratio(own, other);
  const row = {
    keys: load.label,
    'nestjs-locked, calls/s': formatEstimate(estimate(own)),
    'redlock, calls/s': formatEstimate(estimate(other)),
    'relative to redlock': formatEstimate(relative),
  };
  return { row, relative };
}

async function measureRate({ freeKeys, hasBusyKey }: Load, replicas: readonly Replica[], forMs: number) {
  let calls = 0;
  const startedAt = performance.now();
  const loop = async (replica: Replica): Promise<void> => {
    while (performance.now() - startedAt < forMs) {
      const keys = Array.from({ length: freeKeys }, () => `bench:free:${(keyCount += 1)}`);
      if (hasBusyKey) await replica.run(['bench:busy', ...keys], () => sleep(BUSY_HOLD_MS));
      else await replica.run(keys, async () => undefined);
      calls += 1;
    }
  };
  await Promise.all(replicas.map(loop));
  return (1_000 * calls) / (performance.now() - startedAt);
}
