import { setTimeout as sleep } from 'node:timers/promises';
import { LockManager } from 'nestjs-locked';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { startPostgres } from '../../test/support/servers/postgres-server.js';
import { HOLD_MS } from '../contention/sections.js';
import { formatNumber, type Scenario } from '../page.js';
import { reportProgress } from '../report-progress.js';
import { estimate } from '../rounds.js';
import { readPackageVersions, readProgramVersion } from '../versions.js';

const COMMIT_DELAYS_MS = [10, 30];
const REPLICAS = 12;
const BUSY_KEY_MODES = ['exclusive', 'shared', 'exclusive', 'shared'] as const;
const PAUSE_MS = 200;

export const slowCommits: Scenario = {
  name: 'slow-commits',
  title: 'Slow commits on PostgreSQL',
  onRedis: false,
  async measure(_redisUrl, { measurementMs, rounds }) {
    const forMs = 10 * measurementMs * rounds;
    const results = [];
    for (const delayMs of COMMIT_DELAYS_MS) results.push({ delayMs, ...(await measureWithDelay(delayMs, forMs)) });
    return {
      text:
        `${REPLICAS} replicas in one process compete for two exclusive and two shared keys, and hold each for ` +
        `${HOLD_MS} ms. Each replica also locks a free key every ${PAUSE_MS} ms. The setting \`commit_delay\` stands ` +
        'for the round trip to a synchronous standby. A commit that joins a group commit waits less, so the table has ' +
        `the measured time of a plain \`INSERT\` beside the load. Each row is one run of ${forMs / 1_000} s.`,
      chart: {
        title: 'Sections per second on the four keys',
        bars: Object.fromEntries(results.map(({ delayMs, perSecond }) => [`${delayMs} ms`, perSecond])),
      },
      rows: results.map(({ delayMs, commitMs, perSecond, freeKeyMs, failures }) => ({
        '`commit_delay`, ms': String(delayMs),
        'a plain commit, ms': formatNumber(commitMs),
        'sections/s': formatNumber(perSecond),
        'a free key, ms': formatNumber(freeKeyMs),
        'failed calls': String(failures.calls),
        'failed releases': String(failures.releases),
      })),
      versions: [`PostgreSQL ${readProgramVersion('postgres')}`, ...readPackageVersions(['pg'])],
    };
  },
};

async function measureWithDelay(delayMs: number, forMs: number) {
  reportProgress(`  commit_delay: ${delayMs} ms`);
  const server = await startPostgres({ fsync: 'on', commit_delay: delayMs * 1_000, commit_siblings: 0 });
  const replicas = Array.from(
    { length: REPLICAS },
    () => new LockManager({ backend: new PostgresBackend({ url: server.url, createTable: true }) }),
  );
  try {
    await server.admin.query('CREATE TABLE plain (id int)');
    for (const locks of replicas) await locks.run('first', () => undefined);
    const failures = { calls: 0, releases: 0 };
    for (const locks of replicas)
      locks.subscribe(({ type }) => (failures.releases += Number(type === 'release-failed')));
    const startedAt = performance.now();
    /** Returns the duration of each call. */
    const repeat = async (pauseMs: number, call: () => Promise<unknown>): Promise<number[]> => {
      const durations = [];
      while (performance.now() < startedAt + forMs) {
        if (pauseMs > 0) await sleep(pauseMs);
        const calledAt = performance.now();
        await call().catch(() => (failures.calls += 1));
        durations.push(performance.now() - calledAt);
      }
      return durations;
    };
    const lockBusyKeys = (locks: LockManager) =>
      BUSY_KEY_MODES.map((mode, index) => repeat(0, () => locks.run(`busy:${index}`, { mode }, () => sleep(HOLD_MS))));
    const lockFreeKey = (locks: LockManager, index: number) =>
      repeat(PAUSE_MS, () => locks.run(`free:${index}`, () => undefined));
    const [commits, sections, freeKeys] = await Promise.all([
      repeat(PAUSE_MS, () => server.admin.query('INSERT INTO plain VALUES (1)')),
      Promise.all(replicas.flatMap(lockBusyKeys)),
      Promise.all(replicas.map(lockFreeKey)),
    ]);
    return {
      failures,
      commitMs: estimate(commits).value,
      perSecond: (1_000 * sections.flat().length) / (performance.now() - startedAt),
      freeKeyMs: estimate(freeKeys.flat()).value,
    };
  } finally {
    await Promise.all(replicas.map((locks) => locks.close()));
    await server.stop();
  }
}
