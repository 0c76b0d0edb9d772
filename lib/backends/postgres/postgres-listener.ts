import { setTimeout as sleep } from 'node:timers/promises';
import type { PostgresConnections } from './postgres-pool.js';
import { resultOf } from '../cas/utils/sql-pool.js';
import type { Receive } from '../cas/utils/watchers.js';

const PROBE_EVERY_MS = 5_000;
const PROBE = 'probe';

/**
 * Receives the notifications of a table on one connection, until that is lost.
 *
 * The store counts as connected only while this connection receives its own probes. Behind a pooler in transaction mode,
 * LISTEN succeeds and no notification ever arrives. And the loss of a connection may stay unnoticed for long.
 */
export async function receiveNotifications(
  pool: PostgresConnections,
  channel: string,
  ...[connection, connected, notify]: Parameters<Receive>
): Promise<void> {
  const { signal } = connection;
  const { timeoutMs } = pool.settings;
  const client = await pool.borrowForGood();
  const ask = (text: string): Promise<unknown> =>
    resultOf((done) => client.query(text, done), timeoutMs, `${text} was not answered`);
  let echoed: (error?: unknown) => void = () => undefined;
  client.on('notification', ({ payload = '' }) => (payload === PROBE ? echoed() : notify(payload)));
  for (const event of ['error', 'end']) client.once(event, () => connection.abort());
  signal.addEventListener('abort', () => echoed(signal.reason));
  const probe = async (): Promise<void> => {
    signal.throwIfAborted();
    const send = (done: typeof echoed): void => {
      echoed = done;
      // On another connection, because one receives its own notifications even if it receives no others.
      pool.run({ text: 'SELECT pg_notify($1, $2)', values: [channel, PROBE] }).catch(done);
    };
    await resultOf(send, timeoutMs, 'no notification arrived');
  };
  try {
    await ask(`LISTEN "${channel}"`);
    await probe();
    connected();
    for (;;) {
      await sleep(PROBE_EVERY_MS, undefined, { signal, ref: false });
      await probe();
    }
  } finally {
    // Behind a pooler, the connection to the server stays open, and another client gets it.
    await ask(`UNLISTEN "${channel}"`).catch(() => undefined);
    pool.giveBack(client, false);
  }
}
