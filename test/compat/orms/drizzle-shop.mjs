// An application with Drizzle and PostgresBackend: node drizzle-shop.mjs <table of locks> <statement of the clean-up>.
// It reserves a cart, writes in a fenced transaction, idles in another one, deletes old fences,
// and prints what has happened.
import { drizzle } from 'drizzle-orm/node-postgres';
import { LockManager } from 'nestjs-locked';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { fence } from 'nestjs-locked/transactions';

const [table, deleteBatch] = process.argv.slice(2);
const url = process.env.DATABASE_URL;
const db = drizzle(url);
const ignore = () => undefined;
db.$client.on('error', ignore).on('connect', (client) => client.on('error', ignore));
const locks = new LockManager({ backend: new PostgresBackend({ url, table }), leaseMs: 600_000 });

const { reserved } = await locks.reserve('cart:7', { ttlMs: 3_600_000 });
await locks.run('wallet:7', () =>
  db.transaction(async (tx) => {
    await fence(tx);
    await tx.execute('INSERT INTO wallet VALUES (7, 1) ON CONFLICT (id) DO UPDATE SET balance = wallet.balance + 1');
  }),
);
// The server ends this transaction, and the process must survive that.
const ended = new Promise((resolve) => db.$client.once('acquire', (client) => client.once('end', resolve)));
await db
  .transaction(async (tx) => {
    await tx.execute("SET LOCAL idle_in_transaction_session_timeout = '1ms'");
    await ended;
  })
  .catch(ignore);
let deleted;
do {
  deleted = (await db.execute(deleteBatch)).rowCount;
} while (deleted > 0);

await Promise.all([locks.close(), db.$client.end()]);
console.log(JSON.stringify({ reserved }));
