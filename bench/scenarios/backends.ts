import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startEtcd } from '../../test/support/etcd-server.js';
import { startMariaDb } from '../../test/support/mariadb-server.js';
import { startPostgres } from '../../test/support/postgres-server.js';
import { startZooKeeperServer } from '../../test/support/zookeeper-server.js';
import { type Contender } from '../contenders/index.js';
import { formatEstimate, formatNumber, type Row, type Scenario, checkTarget } from '../page.js';
import { estimate, measureFreeKeys, ratio } from '../rounds.js';

interface Backend {
  readonly name: Contender;
  readonly handWritten?: Contender;
  /** The same backend without the core. */
  readonly withoutCore?: Contender;
  start(): Promise<{ readonly url: string; stop(): Promise<unknown> }>;
}

const backends: readonly Backend[] = [
  {
    name: 'PostgreSQL',
    handWritten: 'PostgreSQL, by hand',
    withoutCore: 'PostgreSQL, backend alone',
    start: () => startPostgres(),
  },
  { name: 'MariaDB', handWritten: 'MariaDB, by hand', withoutCore: 'MariaDB, backend alone', start: startMariaDb },
  { name: 'etcd', start: () => startEtcd() },
  { name: 'ZooKeeper', start: startZooKeeper },
  // Node 20 has no node:sqlite.
  ...(process.getBuiltinModule('node:sqlite') === undefined ? [] : [{ name: 'SQLite', start: newFile } as const]),
];

export const otherBackends: Scenario = {
  name: 'backends',
  onRedis: false,
  async measure(_redisUrl, settings) {
    const bars: Record<string, number> = {};
    const rows: Row[] = [];
    const targets: Row[] = [];
    for (const { name, handWritten, withoutCore, start } of backends) {
      const server = await start();
      try {
        const contenders = [name, handWritten, withoutCore].filter((each) => each !== undefined);
        const samples = await measureFreeKeys(contenders, server.url, [1, 64], settings);
        const alone = estimate(samples(1)(name, 'perSecond').map((rate) => 1_000 / rate));
        const toByHand = (contender: Contender, callers: number) =>
          handWritten && ratio(samples(callers)(contender, 'perSecond'), samples(callers)(handWritten, 'perSecond'));
        const [one, many] = [toByHand(name, 1), toByHand(name, 64)];
        const oneWithoutCore = withoutCore && toByHand(withoutCore, 1);
        bars[name] = alone.value;
        rows.push({
          '': name,
          'one caller, ms for a lock': formatEstimate(alone),
          'relative to by hand': one ? formatEstimate(one) : '',
          'its backend alone, relative to by hand': oneWithoutCore ? formatEstimate(oneWithoutCore) : '',
          '64 callers, locks/s': formatNumber(estimate(samples(64)(name, 'perSecond')).value),
          'the same relative to by hand': many ? formatEstimate(many) : '',
        });
        if (one) targets.push(checkTarget(`${name}, one caller: rate relative to by hand`, one, '≥', 0.8));
        if (many) targets.push(checkTarget(`${name}, 64 callers: rate relative to by hand`, many, '≥', 0.8));
      } finally {
        await server.stop();
      }
    }
    return {
      title: 'Other backends',
      text:
        'Callers of one process lock free keys. By hand, a lock is a row: `INSERT`, unless it exists, then `DELETE`. ' +
        'Only etcd and ZooKeeper wait for the disk here, so do not compare the servers with each other.',
      chart: { title: 'Time of a lock, one caller, ms', bars },
      rows,
      targets,
    };
  },
};

async function startZooKeeper() {
  // npm installs packages without their scripts here, so the driver must be built.
  const tool = join(import.meta.dirname, '../../tools/setup.mjs');
  execFileSync(process.execPath, [tool, 'zookeeper'], { stdio: 'inherit' });
  // With the ticks of the tests, sessions would end when the machine is busy.
  const server = await startZooKeeperServer({ tickMs: 2_000 });
  return { url: server.connect, stop: () => server.stop() };
}

async function newFile() {
  const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-bench-'));
  return { url: join(folder, 'locks.sqlite'), stop: async () => rmSync(folder, { recursive: true, force: true }) };
}
