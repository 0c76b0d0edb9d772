import { type ChildProcess, fork, type ForkOptions } from 'node:child_process';
import { once } from 'node:events';
import { extname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { readBalance, createAccount, type Outcome, type Protection } from './break-the-lock.js';
import { openDatabase } from './open-database.js';

export const LEASE_MS = 300;
/** Longer than the lease, so that another process holds the lock meanwhile. */
const STOPPED_MS = 500;
const KILLED_EVERY = 10;
/** How long a transaction takes, in milliseconds. */
const DEPOSIT_MS = 25;
/** How long a process may take until it deposits, in milliseconds. */
const START_MS = 60_000;

export interface StopOptions {
  readonly protection: Protection;
  /** How often a process is stopped, or killed and replaced. */
  readonly stops: number;
  readonly processes?: ForkOptions;
}

/**
 * Lets three processes add to a balance under a lock that works. Stops one after the other in the middle of a
 * transaction, for longer than its lease. Each tenth is killed instead. Returns how many additions were committed, lost
 * and refused.
 */
export async function stopProcesses(url: string, { protection, stops, processes = {} }: StopOptions): Promise<Counts> {
  const database = openDatabase(url);
  await createAccount(database);
  await database.query('DROP TABLE IF EXISTS deposit');
  await database.query('CREATE TABLE deposit (n int)');
  let refused = 0;
  const running: ChildProcess[] = [];
  const start = async (at: number): Promise<void> => {
    const script = join(import.meta.dirname, `deposits.process${extname(import.meta.filename)}`);
    const child = (running[at] = fork(script, [url, protection], processes));
    child.on('message', (message) => (refused += message === 'refused' ? 1 : 0));
    await begins(child);
  };
  const begins = async (child: ChildProcess): Promise<void> => {
    // Otherwise this would never end if all deposits fail.
    const signal = AbortSignal.timeout(START_MS);
    while ((await once(child, 'message', { signal }))[0] !== 'deposits');
  };
  const kill = async (child: ChildProcess): Promise<void> => {
    if (child.exitCode !== null) return;
    const ended = once(child, 'exit');
    child.kill('SIGKILL');
    await ended;
  };
  try {
    await Promise.all([0, 1, 2].map(start));
    for (let stop = 1; stop <= stops; stop += 1) {
      const at = stop % running.length;
      const child = running[at]!;
      await begins(child);
      await sleep(Math.random() * DEPOSIT_MS);
      if (stop % KILLED_EVERY === 0) {
        await kill(child);
        await start(at);
      } else {
        child.kill('SIGSTOP');
        await sleep(STOPPED_MS);
        child.kill('SIGCONT');
      }
    }
  } finally {
    await Promise.all(running.map(kill));
  }
  const committed = (await database.query('SELECT n FROM deposit')).length;
  const lost = committed - (await readBalance(database));
  await database.close();
  return { committed, lost, refused };
}

export interface Counts extends Outcome {
  readonly refused: number;
}
