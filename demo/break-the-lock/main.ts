import { startLocalMariaDb } from '../ticket-sale/mysql.shared-backend.js';
import { startLocalPostgres } from '../ticket-sale/postgres.shared-backend.js';
import { breakTheLock, isProof, type Outcome, type Protection } from './break-the-lock.js';
import { openDatabase } from './open-database.js';
import { stopProcesses } from './stop-processes.js';

// npm run break-the-lock [runs]: adds to a balance 200 times at once, under a lock that lets all callers in. Then stops
// and kills processes that add under a lock that works. Succeeds only if no addition is lost with a fence, and some are
// without.
const runs = Number(process.argv[2] ?? 1);
const outcomes: Record<string, Record<Protection, Outcome>> = {};
// The demo drops tables, so it never uses a server that the environment names.
for (const start of [startLocalPostgres, startLocalMariaDb]) {
  const server = await start();
  const url = String(server.address);
  const database = openDatabase(url);
  for (const level of database.isolationLevels) {
    await compare(`${database.name}, ${level}`, (protection) => total(() => breakTheLock(database, level, protection)));
  }
  await compare(`${database.name}, stopped and killed processes`, (protection) =>
    stopProcesses(url, { protection, stops: 10 * runs }),
  );
  await database.close();
  await server.stop();
}
const show = ({ lost, committed }: Outcome): string => `${lost} of ${committed}`;
const rows = Object.entries(outcomes).map(([name, { nothing, column, fence }]) => [
  name,
  {
    'lost with nothing': show(nothing),
    'with a column checked when written': show(column),
    'with a fence': show(fence),
  },
]);
console.log('\nLost additions, out of those whose call succeeded:');
console.table(Object.fromEntries(rows));
const isProven = isProof(Object.values(outcomes));
console.log(isProven ? 'With a fence, no addition was lost.' : 'FAILED');
process.exitCode = isProven ? 0 : 1;

async function compare(name: string, run: (protection: Protection) => Promise<Outcome>): Promise<void> {
  outcomes[name] = { nothing: await run('nothing'), column: await run('column'), fence: await run('fence') };
  console.log(`${name}: done`);
}

async function total(run: () => Promise<Outcome>): Promise<Outcome> {
  const sum = { lost: 0, committed: 0 };
  for (let each = 1; each <= runs; each += 1) {
    const outcome = await run();
    sum.lost += outcome.lost;
    sum.committed += outcome.committed;
  }
  return sum;
}
