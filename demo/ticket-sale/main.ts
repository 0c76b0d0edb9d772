import 'reflect-metadata';
import { once } from 'node:events';
import { parseArgs } from 'node:util';
import { startBackgroundLoad } from './background-load.js';
import { loadSharedBackend, listSharedBackends } from './shared-backend.js';
import { startProcesses } from './start-processes.js';
import { startSale } from './start-sale.js';
import { findProblem, createProgressReporter, formatTable } from './report.js';
import { type Outcome, type LoadTest, runLoadTest } from './load-test.js';

const USAGE = `npm start               500 buyers rush for 100 seats, first without the lock and then with it
npm start -- --serve    keeps the application running under a gentle load, with a page that shows its locks
npm start -- --backend redis --processes 4
                        the same sale by several processes, with locks on a server that is started for the run.
                        With shared-memory, threads are used instead of processes.
                        Backends: memory (one process), ${listSharedBackends().join(', ')}
npm start -- --backend redis --url redis://localhost:6379
                        the same, with locks on a server that is already running. The demo leaves its keys there
                        under the prefix ticket-sale, or in the table ticket_sale_locks`;

interface Arguments {
  readonly serve: boolean;
  readonly backend: string;
  readonly processes: number;
  readonly url: string | undefined;
}

const { serve, backend, processes, url: serverUrl } = await readArguments();
const { urls, close } = backend === 'memory' ? await startSale() : await startProcesses(backend, processes, serverUrl);
try {
  if (processes > 1) {
    const { threads } = await loadSharedBackend(backend);
    console.log(`${processes} ${threads ? 'threads' : 'processes'} sell the same seats, with locks on ${backend}`);
  }
  if (serve) await serveUntilInterrupted(urls);
  else process.exitCode = await compare(urls);
} finally {
  await close();
}

async function readArguments(): Promise<Arguments> {
  try {
    const { values } = parseArgs({
      options: {
        serve: { type: 'boolean', default: false },
        backend: { type: 'string', default: 'memory' },
        processes: { type: 'string' },
        url: { type: 'string' },
      },
    });
    const { serve, backend, url } = values;
    const processes = Number(values.processes ?? (backend === 'memory' ? 1 : 4));
    if (!['memory', ...listSharedBackends()].includes(backend)) throw new Error(`there is no backend ${backend}`);
    if (!Number.isInteger(processes) || processes < 1 || processes > 32)
      throw new Error('--processes must be between 1 and 32');
    if (backend === 'memory' && processes > 1) throw new Error('locks in memory work within one process only');
    if (url === '') throw new Error('--url is empty');
    if (url !== undefined && (backend === 'memory' || !(await loadSharedBackend(backend)).hasServer))
      throw new Error(`the backend ${backend} has no server, so it takes no --url`);
    return { serve, backend, processes, url };
  } catch (error) {
    console.error(`${(error as Error).message}\n\n${USAGE}`);
    process.exit(2);
  }
}

/**
 * Runs the sale without and with the lock. Returns the exit code: 0 if only the sale with the lock sold every seat
 * once.
 */
async function compare(urls: readonly string[]): Promise<number> {
  const outcomes: Outcome[] = [];
  for (const variant of ['unlocked', 'locked'] as const) {
    const rush: LoadTest = { urls, variant, seats: 100, buyers: 500 };
    outcomes.push(await runLoadTest(rush, createProgressReporter(rush)));
  }
  console.log(`\n${formatTable(outcomes)}\n`);

  const [unlocked, locked] = outcomes.map(findProblem);
  if (locked !== undefined) console.error(`FAILED: with the lock, ${locked}.`);
  if (unlocked === undefined) console.error('FAILED: without the lock nothing went wrong, so this run shows nothing.');
  if (locked !== undefined || unlocked === undefined) return 1;
  console.log(`Without the lock, ${unlocked}.\nWith it, the same code sold every seat once.`);
  return 0;
}

async function serveUntilInterrupted(urls: readonly string[]): Promise<void> {
  const [event, ...others] = urls.map((url) => `${url}/events/concert`);
  // With several processes, curl sends requests to all of them.
  const anywhere = others.length > 0 ? `{${[event, ...others].join(',')}}` : event;
  const seatsSoldTwice = `2>/dev/null | grep -o '"seat":[0-9]*' | sort | uniq -cd`;
  await fetch(event!, { method: 'PUT', body: new URLSearchParams({ seats: '20' }) });
  console.log(`The locks are shown at ${urls[0]}/locks, under a gentle load, until you press Ctrl+C.

20 seats of a concert are on sale as well. Try:

  curl ${event}
  curl -d buyer=ann ${event}/tickets/locked

  # 25 buyers at once. Shown are the seats that more than one of them has a ticket for, first without the lock:
  curl -X PUT -d seats=20 ${event}
  curl -sZ --parallel-immediate -d '' '${anywhere}/tickets/unlocked?[1-25]' ${seatsSoldTwice}
  curl -X PUT -d seats=20 ${event}
  curl -sZ --parallel-immediate -d '' '${anywhere}/tickets/locked?[1-25]' ${seatsSoldTwice}`);
  const load = startBackgroundLoad(urls);
  await Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')]);
  await load.stop();
}
