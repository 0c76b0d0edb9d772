// Rollbacks of a job's record, arranged by hand. Each of them reaches a guard that random faults hardly ever need.
import { expect, it } from '@jest/globals';
import { CronTime } from 'cron';
import { SeededRandom } from '../kernel/seeded-random.js';
import { Cluster } from './cluster.js';

const MINUTE_MS = 60_000;

function createCluster() {
  const job = { cronTime: new CronTime('* * * * * *', 'UTC'), runMs: 100 };
  const cluster = new Cluster(job, new SeededRandom(1), Date.parse('2027-03-01T00:00:00.500Z'));
  return { cluster, advance: (ms: number) => cluster.advanceTo(cluster.now + ms) };
}

it('the key of a tick stops a replica whose interval fires late in the period, and finds an older record', async () => {
  const { cluster, advance } = createCluster();
  const timing = { kind: 'interval', intervalMs: 60 * MINUTE_MS, isEnabled: () => true } as const;
  cluster.start(0, { clockErrorMs: 0, timing });
  await advance(30 * MINUTE_MS);
  cluster.start(1, { clockErrorMs: 0, timing });
  await advance(20 * MINUTE_MS);
  const rollBack = await cluster.takeSnapshot();
  await advance(11 * MINUTE_MS);
  // Only this replica could have noticed that the record has lost its run.
  cluster.replicas[0]!.machine.crash();
  await rollBack();
  await advance(40 * MINUTE_MS);
  expect(cluster.runs).toHaveLength(1);
});

it('the repair of a record repeats no tick that a replica with a faster clock has run since the rollback', async () => {
  const { cluster, advance } = createCluster();
  cluster.start(0, { clockErrorMs: 0 });
  await advance(2_000);
  const rollBack = await cluster.takeSnapshot();
  await advance(20_000);
  cluster.replicas[0]!.machine.stall(4_000);
  await rollBack();
  cluster.start(1, { clockErrorMs: 20_000 });
  await advance(3_000);
  cluster.replicas[1]!.machine.crash();
  // The keys of the ticks are lost too, because they would be a second guard.
  const restoreRecord = await cluster.takeSnapshot();
  cluster.flush();
  await restoreRecord();
  await advance(MINUTE_MS);
  const ticks = cluster.runs.map(({ plannedAt }) => plannedAt);
  expect(ticks.length).toBeGreaterThan(60);
  expect(ticks).toEqual([...new Set(ticks)]);
});
