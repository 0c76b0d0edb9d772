// npm run bench [-- --quick] [--only NAME] [--redis URL]: `run.mjs` starts this file.
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { startRedisServer } from '../test/support/servers/redis-server.js';
import { describeRun, renderSection, type Scenario, writeSection } from './page.js';
import { reportProgress } from './report-progress.js';
import { type RunSettings } from './rounds.js';
import { otherBackends } from './scenarios/backends.js';
import { busyKeyOnDatabases } from './scenarios/busy-key-on-databases.js';
import { busyKey } from './scenarios/busy-key.js';
import { busySemaphore } from './scenarios/busy-semaphore.js';
import { freeKeys } from './scenarios/free-keys.js';
import { heldLocks } from './scenarios/held-locks.js';
import { httpOnDatabases } from './scenarios/http-on-databases.js';
import { httpOnRedis } from './scenarios/http-on-redis.js';
import { lists } from './scenarios/lists.js';
import { slowCommits } from './scenarios/slow-commits.js';
import { startup } from './scenarios/startup.js';
import { transfers } from './scenarios/transfers.js';
import { readRedisVersion } from './versions.js';

const scenarios: readonly Scenario[] = [
  ...httpOnRedis,
  ...httpOnDatabases,
  ...freeKeys,
  busyKey,
  lists,
  transfers,
  ...busyKeyOnDatabases,
  busySemaphore,
  slowCommits,
  heldLocks,
  otherBackends,
  startup,
];

const FULL: RunSettings = {
  processes: 5,
  warmUpRequests: 8_000,
  warmUpSections: 2_000,
  requests: 1_000,
  rounds: 3,
  warmUps: 1,
  measurementMs: 300,
};
/** Shows that the benchmark works. Its processes are not warmed up, so only its counts are valid. */
const QUICK: RunSettings = {
  processes: 1,
  warmUpRequests: 500,
  warmUpSections: 10,
  requests: 250,
  rounds: 1,
  warmUps: 1,
  measurementMs: 200,
};

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    only: { type: 'string', multiple: true },
    /** A server of the user. The scenarios that do not use it are left out. */
    redis: { type: 'string' },
    /** The page in which the measured sections are replaced. Default: RESULTS.md, or none with --quick or --redis. */
    out: { type: 'string' },
  },
});
const { only, redis } = values;
const settings = values.quick ? QUICK : FULL;
const chosen = scenarios.filter(({ name, onRedis }) => only?.includes(name) ?? (onRedis || redis === undefined));
if (only !== undefined && chosen.length < only.length) {
  console.error(`--only is one of ${scenarios.map(({ name }) => name).join(', ')}`);
  process.exit(2);
}
const out = values.out ?? (values.quick || redis !== undefined ? undefined : join(import.meta.dirname, 'RESULTS.md'));
const titles = scenarios.map(({ title }) => title);
const run = describeRun();

const server = redis === undefined ? await startRedisServer() : undefined;
try {
  const url = redis ?? server!.url;
  const redisVersion = `Redis ${await readRedisVersion(url)}`;
  for (const [index, { name, title, onRedis, measure }] of chosen.entries()) {
    reportProgress(`${name} (${index + 1} of ${chosen.length})`);
    const measured = await measure(url, settings);
    const versions = onRedis ? [redisVersion, ...measured.versions] : measured.versions;
    const section = renderSection(title, { ...measured, versions }, run);
    console.log(`${section.replace(/```mermaid.*```\n\n/s, '')}\n`);
    if (out !== undefined) writeSection(out, section, titles);
  }
  reportProgress('done');
} catch (error) {
  // Not the whole error, because that of a command has its arguments, and they may be a password.
  console.error(`bench: ${(error as Error).stack}`);
  process.exitCode = 1;
} finally {
  await server?.stop();
}
// Ends the processes that a failed scenario has left.
process.exit();
