// Adds one to a balance again and again, until its parent process ends it. Each addition runs under a lock in the same
// database, in a transaction. The transaction also inserts a row, so that the rows count what was committed.
import { setTimeout as sleep } from 'node:timers/promises';
import { LockManager } from 'nestjs-locked';
import { addOne, type Protection, runTransaction } from './break-the-lock.js';
import { createBackend, openDatabase } from './open-database.js';
import { LEASE_MS } from './stop-processes.js';

const [url, protection] = process.argv.slice(2) as [string, Protection];
const database = openDatabase(url);
const locks = new LockManager({ backend: createBackend(url), leaseMs: LEASE_MS });

for (;;) {
  // A key of its own, because the fencing tokens of the broken lock are larger.
  const deposit = locks.run('deposits', { onLost: 'ignore' }, (lock) =>
    runTransaction(database, 'READ COMMITTED', protection, async () => {
      process.send!('deposits');
      // The statements are apart, so that most stops fall between them.
      await addOne(database, lock, protection, 10);
      await sleep(10);
      await database.query('INSERT INTO deposit VALUES (1)');
    }),
  );
  await deposit.catch(() => process.send!('refused'));
}
