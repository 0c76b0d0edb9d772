// Fencing tokens are derived from versions, which must rise although the server deletes the documents of free keys.
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { MongoStore } from '../../../lib/backends/mongodb/mongo.store.js';
import type { Version } from '../../../lib/entries/backend.js';
import { createWrite, getVersion, writeAll } from '../../../lib/testing/conformance/store/store-calls.js';
import { A, B, closeAfterTest, createTableName } from '../../support/backends/store-setup.js';
import { TcpProxy } from '../../support/proxies/tcp-proxy.js';
import { getMongoDbUrl, type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import { MovableClock } from '../../support/time/movable-clock.js';
import { until } from '../../support/time/until.js';

const HOUR_SECONDS = 3_600;
/** The server measures the time limit of a command with the clock that jumps. */
const TIMEOUT_MS = 100 * HOUR_SECONDS * 1_000;

/** Writes a key, and returns its version. */
type Write = (store: MongoStore, key: string, next: Uint8Array | null, expected: Version | null) => Promise<Version>;

const alone: Write = async (store, ...write) => getVersion(await store.write(createWrite(...write)));
const inBatch: Write = async (store, ...write) => getVersion((await writeAll(store, [createWrite(...write)]))[0]);
const WRITES = { alone, 'in a batch': inBatch };

/** Inserts and deletes the key, as a holder of its lock does. Returns the version that the key had. */
async function useKey(store: MongoStore, write: Write): Promise<Version> {
  const version = await write(store, 'key', B, null);
  await write(store, 'key', null, version);
  return version;
}

// A standalone server has no cluster time, and nothing but the counter keeps its versions in order.
describe('the version of a key on a standalone server', () => {
  let clock: MovableClock;
  let server: MongoDbServer;
  /** The furthest that the clock has been ahead. */
  let peakSeconds = 0;

  beforeAll(async () => {
    clock = new MovableClock();
    server = await startMongoDb({ standalone: true, env: clock.env });
  });
  afterAll(async () => {
    await server.stop();
    clock.remove();
  });

  function open(collection: string, port = server.port): MongoStore {
    return closeAfterTest(new MongoStore({ url: getMongoDbUrl(port), collection, commandTimeoutMs: TIMEOUT_MS }));
  }

  function getDocuments(collection: string) {
    return server.client.db().collection<{ _id: string }>(collection);
  }

  /** Sets the clock ahead until the server has deleted the key's document, and then far back. */
  async function expireAndSetClockBack(collection: string): Promise<void> {
    clock.move((peakSeconds += HOUR_SECONDS));
    await until('the document is deleted', async () => !(await getDocuments(collection).findOne({ _id: 'key' })));
    clock.move(-HOUR_SECONDS);
  }

  describe.each(['alone', 'in a batch'] as const)('that is written %s', (way) => {
    const write = WRITES[way];

    it('rises through many updates, a deletion of the document, a clock that is set back and a restart', async () => {
      const collection = createTableName();
      const store = open(collection);
      let version = await write(store, 'key', A, null);
      const versions = [version];
      while (versions.length < 120) versions.push((version = await write(store, 'key', A, version)));
      await write(store, 'key', null, version);
      await expireAndSetClockBack(collection);
      versions.push(await useKey(store, write), await useKey(store, write));
      await expireAndSetClockBack(collection);
      await server.restart();
      await server.untilPrimary();
      versions.push(await useKey(open(collection), write));
      expect(versions).toEqual([...new Set(versions)].toSorted((a, b) => Number(a - b)));
    });

    it.each([1, 2, 3])(
      'rises if command %d of an insertion arrives after another holder, the deletion of its document and a set clock',
      async (delayedCommand) => {
        const collection = createTableName();
        let commandsUntilDelay = Infinity;
        const proxy: TcpProxy = await TcpProxy.start(server.port, {
          findEndOfMessage: (bytes) => {
            if (bytes.includes(collection) && (commandsUntilDelay -= 1) === 0) proxy.toServer.delay(Infinity);
            return bytes.length || undefined;
          },
          isReply: () => true,
        });
        const [slow, other] = [open(collection, closeAfterTest(proxy).port), open(collection)];
        await slow.read('first');
        // The process misjudges the server's time now, so its insertion takes three commands.
        clock.move((peakSeconds += HOUR_SECONDS));

        commandsUntilDelay = delayedCommand;
        const writing = write(slow, 'key', A, null);
        await until('the command is delayed', () => commandsUntilDelay <= 0);
        const overtaking = await useKey(other, write);
        await expireAndSetClockBack(collection);
        // A placeholder of a reader must not stand in for that of the delayed insertion.
        expect(await other.read('key')).toBeNull();
        proxy.toServer.forward();
        expect(await writing).toBeGreaterThan(overtaking);
      },
    );
  });

  it('rises after a backup with its tombstone was restored', async () => {
    clock.move((peakSeconds += HOUR_SECONDS));
    const collection = createTableName();
    const store = open(collection);
    await useKey(store, alone);
    const documents = server.client.db().collection(collection, { useBigInt64: true });
    const backup = await documents.find().toArray();
    const afterBackup = await useKey(store, alone);
    await documents.deleteMany();
    await documents.insertMany(backup);
    expect(await useKey(open(collection), alone)).toBeGreaterThan(afterBackup);
  });

  it('rises if an insertion stalls in the server, while another holder comes and goes', async () => {
    // A server whose clock is ahead may delete the placeholder of the batch, which is then repeated as an upsert.
    clock.move(0);
    const collection = createTableName();
    const [slow, other] = [open(collection), open(collection)];
    await useKey(other, inBatch);
    const failPoint = { configureFailPoint: 'hangBeforeUpsertPerformsInsert' };
    await server.admin.command({ ...failPoint, mode: 'alwaysOn' });
    const writing = alone(slow, 'key', A, null);
    await until('the insertion stalls', async () => {
      const { inprog } = await server.admin.command({ currentOp: 1, failpointMsg: failPoint.configureFailPoint });
      // The server has upserts of its own, which stall too.
      return inprog.some(({ ns }: { ns: string }) => ns.endsWith(`.${collection}`));
    });
    const overtaking = await useKey(other, inBatch).finally(() => server.admin.command({ ...failPoint, mode: 'off' }));
    expect(await writing).toBeGreaterThan(overtaking);
  });

  it('rises if an insertion arrives after a holder whose process had a later guess', async () => {
    const collection = createTableName();
    const proxy = closeAfterTest(await TcpProxy.start(server.port));
    const [slow, other] = [open(collection, proxy.port), open(collection)];
    await useKey(slow, alone);
    proxy.toServer.delay(Infinity);
    const writing = alone(slow, 'key', A, null);
    const overtaking = await useKey(other, inBatch);
    proxy.toServer.forward();
    expect(await writing).toBeGreaterThan(overtaking);
  });
});
