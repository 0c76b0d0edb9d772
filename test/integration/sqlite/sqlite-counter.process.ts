import { readFileSync, renameSync, writeFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { LockManager } from '../../../lib/core/index.js';
import { SqliteBackend } from '../../../lib/entries/sqlite.js';

/** Adds 1 to the number in a file, as often as told, each time under a lock. Reports each addition. */
export interface CounterOptions {
  /** File of the locks. */
  readonly file: string;
  /** File of the number. */
  readonly counter: string;
  readonly times: number;
  readonly leaseMs: number;
}

const { file, counter, times, leaseMs } = JSON.parse(process.argv[2]!) as CounterOptions;
const backend = new SqliteBackend({ file });
const manager = new LockManager({ backend, waitMs: 120_000, leaseMs, maxLocalHandOffs: 0 });

process.on('disconnect', () => process.exit());
for (let added = 0; added < times; added += 1) {
  await manager.run('counter', async () => {
    const count = Number(readFileSync(counter, 'utf8'));
    await sleep(1);
    // In one step, because a killed process would leave an empty file otherwise.
    writeFileSync(`${counter}-${process.pid}`, String(count + 1));
    renameSync(`${counter}-${process.pid}`, counter);
    process.send!(count + 1);
  });
}
await manager.close();
process.disconnect();
