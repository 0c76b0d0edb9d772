import { setTimeout as sleep } from 'node:timers/promises';
import type { PostgresCommands } from './connections.js';
import type { PostgresTable } from './table.js';
import { resultOf } from '../stores/timeouts.js';
import type { Receive } from '../stores/watchers.js';

const PROBE_EVERY_MS = 5_000;
const PROBE = 'probe';

/**
 * Receives the notifications of a table on one connection, until that is lost.
 *
 * The store counts as connected only while this connection receives its own probes. Behind a pooler in transaction mode,
 * LISTEN succeeds and no notification ever arrives. And the loss of a connection may stay unnoticed for long.
 */
export async function receiveNotifications(
  commands: PostgresCommands,
  table: PostgresTable,
  ...[connection, connected, notify]: Parameters<Receive>
): Promise<void> {
  const { signal } = connection;
  const client = await commands.borrowForGood();
  const ask = (text: string): Promise<unknown> =>
    resultOf((done) => client.query(text, done), commands.timeoutMs, `${text} was not answered`);
  let echoed: (error?: unknown) => void = () => undefined;
  client.on('notification', ({ payload = '' }) => (payload === PROBE ? echoed() : notify(payload)));
  for (const event of ['error', 'end']) client.once(event, () => connection.abort());
  signal.addEventListener('abort', () => echoed(signal.reason));
  const probe = async (): Promise<void> => {
    signal.throwIfAborted();
    const send = (done: typeof echoed): void => {
      echoed = done;
      // On another connection, because one receives its own notifications even if it receives no others.
      commands.run(table.notify(PROBE)).catch(done);
    };
    await resultOf(send, commands.timeoutMs, 'no notification arrived');
  };
  try {
    await ask(`LISTEN "${table.channel}"`);
    await probe();
    connected();
    for (;;) {
      await sleep(PROBE_EVERY_MS, undefined, { signal, ref: false });
      await probe();
    }
  } finally {
    // Behind a pooler, the connection to the server stays open, and another client gets it.
    await ask(`UNLISTEN "${table.channel}"`).catch(() => undefined);
    commands.giveBack(client, false);
  }
}
