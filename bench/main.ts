// npm run bench [-- --quick] [--only NAME] [--redis URL]: `run.mjs` starts this file.
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { startRedisServer } from '../test/support/redis-server.js';
import { renderHeader, renderSection, type Scenario } from './page.js';
import { type RunSettings } from './rounds.js';
import { otherBackends } from './scenarios/backends.js';
import { busyKey } from './scenarios/busy-key.js';
import { freeKey } from './scenarios/free-key.js';
import { heldLocks } from './scenarios/held-locks.js';
import { inMemory } from './scenarios/in-memory.js';
import { size } from './scenarios/size.js';

const scenarios: readonly Scenario[] = [freeKey, busyKey, heldLocks, inMemory, otherBackends, size];

const FULL: RunSettings = { rounds: 9, warmUps: 3, measurementMs: 300 };
const QUICK: RunSettings = { rounds: 3, warmUps: 3, measurementMs: 200 };

const { values } = parseArgs({
  options: {
    quick: { type: 'boolean', default: false },
    only: { type: 'string', multiple: true },
    /** A server of the user. The scenarios that do not use it are left out. */
    redis: { type: 'string' },
    /** File for the page. Default: RESULTS.md if all scenarios run, otherwise none. */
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
const out = values.out ?? (chosen.length === scenarios.length ? join(import.meta.dirname, 'RESULTS.md') : undefined);

const server = redis === undefined ? await startRedisServer() : undefined;
try {
  const url = redis ?? server!.url;
  const page = [await renderHeader(url, settings)];
  for (const { name, measure } of chosen) {
    console.error(`bench: ${name}`);
    const section = renderSection(await measure(url, settings));
    console.log(`${section.replace(/```mermaid.*```\n\n/s, '')}\n`);
    page.push(section);
  }
  if (out !== undefined) writeFileSync(out, `${page.join('\n\n')}\n`);
} catch (error) {
  // Not the whole error, because that of a command has its arguments, and they may be a password.
  console.error(`bench: ${(error as Error).stack}`);
  process.exitCode = 1;
} finally {
  await server?.stop();
}
// Ends the processes that a failed scenario has left.
process.exit();
