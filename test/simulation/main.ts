// npm run simulate -- --seeds 1000 [--seed 1] [--backend memory]: simulates seed after seed, and stops at the first
// violation.
import { parseArgs } from 'node:util';
import { families } from './families/index.js';
import { type Family } from './families/family.js';
import { formatEntry, hashHistory } from './history.js';
import { findViolations } from './oracles/index.js';
import { disableStackTraces } from './disable-stack-traces.js';
import { simulate } from './simulate.js';
import { RunStatistics } from './run-statistics.js';

const PROGRESS_EVERY_MS = 2_000;

const { values } = parseArgs({
  options: { seeds: { type: 'string' }, seed: { type: 'string' }, backend: { type: 'string' } },
});
const first = count('seed', values.seed ?? '1');
const seeds = count('seeds', values.seeds ?? (values.seed === undefined ? '1000' : '1'));
const chosen = families.filter(({ name }) => values.backend === undefined || name === values.backend);
if (chosen.length === 0) fail(`--backend must be one of ${families.map(({ name }) => name).join(', ')}`);

disableStackTraces();
for (const family of chosen) if (!(await run(family))) process.exitCode = 1;

async function run(family: Family): Promise<boolean> {
  const statistics = new RunStatistics();
  const startedAt = performance.now();
  let shownAt = startedAt;
  const perSecond = (): string => ((1_000 * statistics.seeds) / (performance.now() - startedAt)).toFixed(1);
  for (let seed = first; seed < first + seeds; seed += 1) {
    const history = await simulate(seed, family);
    statistics.add(history);
    const violations = findViolations(history);
    if (violations.length > 0) {
      console.log(`\n${family.name}: seed ${seed} of trace ${hashHistory(history)} breaks a promise`);
      for (const { oracle, text } of violations.slice(0, 10)) console.log(`  ${oracle}: ${text}`);
      if (seeds === 1) for (const entry of history) console.log(formatEntry(entry));
      console.log(`Reproduce with: npm run simulate -- --backend ${family.name} --seed ${seed}`);
      return false;
    }
    if (performance.now() - shownAt < PROGRESS_EVERY_MS) continue;
    shownAt = performance.now();
    const { granted, totalFaults } = statistics;
    process.stderr.write(
      `\r${family.name}: seed ${seed}, ${perSecond()} seeds/s, ${granted} locks, ${totalFaults} faults `,
    );
  }
  process.stderr.write('\r');
  console.log(`${family.name}: no violation at ${perSecond()} seeds/s\n${statistics.summary()}`);
  if (seeds === 1) console.log(`trace ${hashHistory(await simulate(first, family))}`);
  return true;
}

function count(name: string, text: string): number {
  const value = Number(text);
  if (!Number.isSafeInteger(value) || value < 1) fail(`--${name} must be a whole number from 1`);
  return value;
}

function fail(message: string): never {
  console.error(`${message}\nUsage: npm run simulate -- [--seeds N] [--seed S] [--backend NAME]`);
  process.exit(1);
}
