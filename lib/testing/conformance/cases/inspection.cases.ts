import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import type { LockBackend } from '../../../core/lock-backend.interface.js';
import { mutexCase, singleCase } from '../conformance-case.js';
import type { Trial } from '../test-context.js';

/** Values of `ClaimRequest.owner` that some stores interpret or change. */
const hostileOwners = [
  '1:2:3:4',
  '1',
  'null',
  ' ',
  'line\nbreak\r\n\t',
  'a\0b',
  '["shop","web-1",42,"Orders.ship"]',
  `'; DROP TABLE locks; -- "\\`,
  '../,%2F{0}[1]*?',
  '__proto__',
  '\u2028 \u0130 \u00df e\u0301',
  '🔒'.repeat(50),
  'x'.repeat(200),
];

/** `inspect` and `list` report queues, and `readReports` has what processes say of themselves. */
export const inspectionCases = [
  mutexCase('inspect returns holders and waiters in order, with the maxHolders of each', async (trial) => {
    const key = await trial.mutexKey();
    const clients = await trial.connectTwo();
    const queue = Array.from({ length: 3 }, (_, n) => trial.claim(clients[n % 2]!, key));
    for (const claim of queue) await claim.attempts();
    const { sequence } = await queue[0]!.holds();
    const expected = queue.map(({ id, maxHolders }, rank) => ({ id, maxHolders, held: rank === 0 }));
    const read = async (): Promise<typeof expected> =>
      (await trial.queue(key)).map(({ id, maxHolders, held }) => ({ id, maxHolders, held }));
    await trial.becomes(expected, read, 'the queue');
    const [holder] = await trial.queue(key);
    assert.equal(holder!.sequence, sequence, 'sequence of the holder');
    for (const { leaseLeftMs } of await trial.queue(key))
      assert.ok(leaseLeftMs > 0, `${leaseLeftMs} ms of the lease are left`);
  }),

  singleCase('inspect returns every holder of a shared key as held, with its own sequence', async (trial) => {
    const clients = await trial.connectTwo();
    for (const sharing of [
      [Infinity, Infinity],
      [3, 2 ** 31 - 1],
    ]) {
      const key = trial.key();
      const expected = [];
      for (const [n, maxHolders] of sharing.entries()) {
        const claim = trial.claim(clients[n]!, key, { maxHolders });
        expected.push({ id: claim.id, maxHolders, held: true, sequence: (await claim.holds()).sequence });
      }
      const read = async (): Promise<unknown> =>
        (await trial.queue(key)).map(({ id, maxHolders, held, sequence }) => ({ id, maxHolders, held, sequence }));
      await trial.becomes<unknown>(expected, read, 'the queue');
    }
  }),

  singleCase('inspect returns the owner of each claim unchanged', async (trial) => {
    const key = trial.key();
    const clients = await trial.connectTwo();
    const expected = [];
    for (const [n, owner] of [undefined, ...hostileOwners, undefined].entries()) {
      const claim = trial.claim(clients[n % 2]!, key, owner === undefined ? {} : { owner });
      const { held } = await claim.attempts();
      expected.push({ id: claim.id, held, owner });
    }
    const read = async (): Promise<unknown> =>
      (await trial.queue(key)).map(({ id, held, owner }) => ({ id, held, owner }));
    await trial.becomes<unknown>(expected, read, 'the queue');
  }),

  singleCase('inspect returns an empty queue for a free key, and changes nothing', async (trial) => {
    const key = trial.key();
    const client = await trial.connect();
    assert.deepEqual(await trial.queue(key), []);
    const claim = trial.claim(client, key);
    await claim.holds();
    await trial.queueIs(key, claim);
    await claim.withdraws();
    await trial.queueIs(key);
  }),

  singleCase(
    'list returns the keys that have a queue, and with a prefix only those that begin with it',
    async (trial) => {
      const client = await trial.connect();
      const own = trial.key();
      const [plain, starred, prefixed, upper] = ['axe', 'a*', 'a*e', 'A*'].map((end) =>
        trial.exactKey(`${own}:${end}`),
      );
      const claims = [plain!, starred!, prefixed!, upper!].map((key) => trial.claim(client, key));
      for (const claim of claims) await claim.holds();
      const all = [starred!, prefixed!, plain!, upper!];
      await listIs(trial, client, `${own}:`, all);
      await listIs(trial, client, `${own}:a*`, [starred!, prefixed!]);
      await listIs(trial, client, `${own}:a*e!`, []);
      await trial.becomesTrue('list without a prefix returns all keys', async () => {
        const listed = await trial.list(client);
        return all.every((key) => listed.has(key));
      });
      await claims[1]!.withdraws();
      await listIs(trial, client, `${own}:a*`, [prefixed!]);
    },
  ),

  singleCase('reports returns the latest report of each process, if the backend keeps any', async (trial) => {
    const [client, other] = await trial.connectTwo();
    if (client.writeReport === undefined) return;
    const [first, second] = [randomUUID(), randomUUID()];
    const publish = (from: LockBackend, id: string, report: string | undefined): Promise<unknown> =>
      trial.untilAnswered(() => from.writeReport!(id, report));
    const reportsAre = async (expected: readonly string[]): Promise<void> => {
      const read = async (): Promise<readonly string[]> => {
        const { answer } = await trial.untilAnswered(() => client.readReports!());
        const own = answer.filter(({ report, ageMs }) => report.includes(first) && ageMs >= 0 && ageMs < 30_000);
        return own.map(({ report }) => report).toSorted();
      };
      await trial.becomes(expected, read, 'the reports');
    };
    const long = `2 ${first} ${'"\\\0\n🔒'.repeat(400)}`;
    await publish(client, first, `1 ${first}`);
    await publish(other, second, `3 ${first}`);
    await reportsAre([`1 ${first}`, `3 ${first}`]);
    await publish(client, first, long);
    await reportsAre([long, `3 ${first}`]);
    assert.deepEqual(
      [...(await trial.list(client))].filter((key) => key.includes(first) || key.includes(second)),
      [],
    );
    await publish(client, first, undefined);
    await reportsAre([`3 ${first}`]);
    await publish(other, second, undefined);
    await reportsAre([]);
  }),
];

/** Waits until `list` returns exactly these keys for the prefix. */
async function listIs(trial: Trial, client: LockBackend, prefix: string, keys: readonly string[]): Promise<void> {
  const read = async (): Promise<readonly string[]> => [...(await trial.list(client, prefix))].toSorted();
  await trial.becomes(keys.toSorted(), read, `keys with the prefix ${JSON.stringify(prefix)}`);
}
