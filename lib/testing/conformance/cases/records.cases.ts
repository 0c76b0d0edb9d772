import assert from 'node:assert/strict';
import type { LockBackend } from '../../../core/contract/lock-backend.interface.js';
import {
  MAX_RECORD_BYTES,
  type RecordContent,
  type RecordWriteResult,
  type StoredRecord,
} from '../../../core/contract/record-store.interface.js';
import { DAY_MS } from '../../../utils/time-units.js';
import { addTag, defineSingleCase } from '../conformance-case.js';
import { edgeCaseKeys } from '../edge-case-keys.js';
import { RECORD_GROUP, type TestContext } from '../test-context.js';

const MAX_NAME_BYTES = 1_000;
const MAX_TTL_MS = 400 * DAY_MS;
/** How much a duration that the store measures may differ from one that the suite measures, with coarse clocks. */
const CLOCK_TOLERANCE_MS = 50;

/** Values that some stores treat as special or alter. */
const edgeCaseValues = ['', ' ', '1 2 3 ', 'null', '\ufeff"\\\0\r\n\u2028 e\u0301', '🔒'.repeat(MAX_RECORD_BYTES / 4)];

/** Tests `LockBackend.records`. Only the cases with "list" in their names call a `list` method. */
export const recordsCases = [
  defineSingleCase('a record is created, updated and deleted, and all clients see each change', async (context) => {
    const [writer, reader] = await connectTwo(context);
    const name = context.createRecordName();
    assert.equal(await reader.read(name), undefined);
    assert.equal(await writer.writeAndExpectOk(name, undefined, undefined), undefined);
    let version: string | undefined;
    for (const value of ['first', 'second']) {
      version = await writer.writeAndExpectOk(name, { value, ttlMs: MAX_TTL_MS }, version);
      assert.deepEqual(omitAge(await reader.read(name)), { name, value, version });
    }
    assert.equal(await reader.writeAndExpectOk(name, undefined, version), undefined);
    assert.equal(await writer.read(name), undefined);
  }),

  defineSingleCase(
    'a write of a record with another version changes nothing, and returns the record',
    async (context) => {
      const [client, other] = await connectTwo(context);
      const name = context.createRecordName();
      const staleVersion = await client.store(name, 'same');
      const version = await other.store(name, 'same', staleVersion);
      for (const expectedVersion of [staleVersion, undefined]) {
        for (const next of [{ value: 'refused', ttlMs: context.longLeaseMs }, undefined]) {
          const current = await client.writeAndExpectConflict(name, next, expectedVersion);
          assert.deepEqual(omitAge(current), { name, value: 'same', version });
        }
      }
      assert.deepEqual(omitAge(await other.read(name)), { name, value: 'same', version });
    },
  ),

  defineSingleCase('the version of a record does not return after a deletion', async (context) => {
    const [client, other] = await connectTwo(context);
    const name = context.createRecordName();
    const refused = { value: 'refused', ttlMs: context.longLeaseMs };
    const oldVersion = await client.store(name, 'same');
    await other.writeAndExpectOk(name, undefined, oldVersion);
    assert.equal(await client.writeAndExpectConflict(name, refused, oldVersion), undefined);
    const version = await other.store(name, 'same');
    assert.notEqual(version, oldVersion);
    assert.equal((await client.writeAndExpectConflict(name, refused, oldVersion))?.version, version);
  }),

  defineSingleCase('of 20 concurrent writes of a record with the same version, one succeeds', async (context) => {
    const [client, other] = await connectTwo(context);
    const name = context.createRecordName();
    let version: string | undefined;
    for (const round of ['creation', 'update']) {
      const values = Array.from({ length: 20 }, (_, n) => `${round} ${n}`);
      const results = await Promise.all(
        values.map((value, n) => (n % 2 ? client : other).write(name, { value, ttlMs: context.longLeaseMs }, version)),
      );
      const record = await client.read(name);
      const winners = values.filter((_, n) => results[n]?.ok);
      assert.deepEqual(winners, [record?.value], `the successful writes of the ${round}`);
      version = record?.version;
    }
  }),

  defineSingleCase('a record expires after the ttlMs of its last write, and can be created again', async (context) => {
    const [writer, reader] = await connectTwo(context);
    const [extended, name] = [context.createRecordName(), context.createRecordName()];
    const expiring = { value: 'expiring', ttlMs: context.shortLeaseMs };
    const lasting = { value: 'lasting', ttlMs: context.longLeaseMs };
    const extension = await writer.write(
      extended,
      lasting,
      await writer.writeAndExpectOk(extended, expiring, undefined),
    );
    // On a busy machine, the record may have expired between the two writes.
    if (!extension.ok) await writer.writeAndExpectOk(extended, lasting, undefined);

    const lastingVersion = await writer.writeAndExpectOk(name, lasting, undefined);
    const sentAt = context.now();
    const expiredVersion = await writer.writeAndExpectOk(name, expiring, lastingVersion);
    await context.waitUntil('the record has expired', async () => (await reader.read(name)) === undefined);
    const lastedMs = context.now() - sentAt;
    assert.ok(lastedMs >= expiring.ttlMs - CLOCK_TOLERANCE_MS, `the record has expired after only ${lastedMs} ms`);
    assert.equal(await reader.writeAndExpectConflict(name, lasting, expiredVersion), undefined);
    assert.notEqual(await reader.store(name, 'again'), expiredVersion);
    assert.equal((await reader.read(extended))?.value, 'lasting');
  }),

  defineSingleCase('the age of a record grows, and never exceeds the time since its last write', async (context) => {
    const [writer, reader] = await connectTwo(context);
    const name = context.createRecordName();
    let version: string | undefined;
    for (const value of ['first', 'second']) {
      const sentAt = context.now();
      version = await writer.store(name, value, version);
      await context.waitUntil('the age has grown', async () => {
        const ageMs = (await reader.read(name))?.ageMs ?? NaN;
        const elapsedMs = context.now() - sentAt;
        assert.ok(
          ageMs >= 0 && ageMs <= elapsedMs + CLOCK_TOLERANCE_MS,
          `the age is ${ageMs} ms after ${elapsedMs} ms`,
        );
        return ageMs >= 4 * CLOCK_TOLERANCE_MS;
      });
    }
  }),

  defineSingleCase('a record outlasts the client that wrote it', async (context) => {
    const [writer, reader] = await connectTwo(context);
    const name = context.createRecordName();
    const version = await writer.store(name, 'kept');
    await writer.backend.close?.();
    assert.deepEqual(omitAge(await reader.read(name)), { name, value: 'kept', version });
  }),

  defineSingleCase('a record keeps any value of up to 16,000 bytes unchanged', async (context) => {
    const [writer, reader] = await connectTwo(context);
    const name = context.createRecordName();
    let version: string | undefined;
    for (const value of edgeCaseValues) {
      version = await writer.store(name, value, version);
      assert.equal((await reader.read(name))?.value, value);
    }
  }),

  // The `edgeCaseKeys` cannot get a unique prefix, so only one case may use them.
  ...addTag(
    'list',
    defineSingleCase('records with hostile names are different records, and are listed unchanged', async (context) => {
      const [writer, reader] = await connectTwo(context);
      const longNames = ['a', 'b'].map((last) => RECORD_GROUP.padEnd(MAX_NAME_BYTES - 1, 'long') + last);
      const names = [...edgeCaseKeys.map((key) => RECORD_GROUP + key), ...longNames]
        .filter((name) => Buffer.byteLength(name) <= MAX_NAME_BYTES)
        .map((name) => context.registerRecordName(name));
      for (const name of names) await writer.store(name, name);
      // Concurrent cases write other records of the group.
      const listed = (await reader.list(RECORD_GROUP)).filter(
        ({ name, value }) => name === value && names.includes(name),
      );
      assert.deepEqual(listed.map(({ name }) => name).toSorted(), names.toSorted());
    }),
  ),

  ...addTag(
    'list',
    defineSingleCase('records.list yields each record with the prefix once, unless it has expired', async (context) => {
      const [writer, reader] = await connectTwo(context);
      const prefix = `${context.createRecordName()}:`;
      const versions = new Map<string, string | undefined>();
      for (const rest of ['a*', 'a*/b', 'a%', 'a_', 'ab', 'A*', 'b']) {
        const name = context.registerRecordName(prefix + rest);
        versions.set(name, await writer.store(name, name, await writer.store(name, 'replaced')));
      }
      const expiring = { value: 'expiring', ttlMs: context.shortLeaseMs };
      await writer.writeAndExpectOk(context.registerRecordName(`${prefix}expiring`), expiring, undefined);
      await context.waitForValue([], () => reader.list(`${prefix}e`), 'the expired records');
      for (const start of ['', 'a', 'a*', 'a%', 'a_', 'c'].map((rest) => prefix + rest)) {
        const names = [...versions.keys()].filter((name) => name.startsWith(start)).toSorted();
        const listed = (await reader.list(start)).toSorted((a, b) => (a.name < b.name ? -1 : 1));
        assert.deepEqual(
          listed.map(omitAge),
          names.map((name) => ({ name, value: name, version: versions.get(name) })),
        );
      }
    }),
  ),

  ...addTag(
    'list',
    defineSingleCase('a record is not listed as a key, and is unrelated to a lock with its name', async (context) => {
      const [client, other] = await connectTwo(context);
      const name = context.registerKey(context.createRecordName());
      const version = await client.store(name, 'record');
      const keys = [...(await context.listKeys(other.backend))];
      assert.deepEqual(
        keys.filter((key) => key.includes(name)),
        [],
      );
      assert.deepEqual(await context.readQueue(name), []);
      const claim = context.createClaim(other.backend, name);
      await claim.attemptAndExpectHeld();
      await claim.withdrawAndExpectRemoved();
      assert.deepEqual(omitAge(await other.read(name)), { name, value: 'record', version });
    }),
  ),
];

/** Calls the record store of one client, and retries the calls that the fixture allows to fail. */
class RecordClient {
  constructor(
    private readonly context: TestContext,
    readonly backend: LockBackend,
  ) {}

  async read(name: string): Promise<StoredRecord | undefined> {
    return (await this.context.callWithRetry(() => this.backend.records.read(name))).response;
  }

  async list(prefix: string): Promise<readonly StoredRecord[]> {
    const { response } = await this.context.callWithRetry(async () => {
      const records: StoredRecord[] = [];
      for await (const record of this.backend.records.list(prefix)) records.push(record);
      return records;
    });
    return response;
  }

  /** A retry conflicts with its own first try if that has taken effect. Such a write counts as successful. */
  async write(name: string, next: RecordContent | undefined, version: string | undefined): Promise<RecordWriteResult> {
    const { records } = this.backend;
    const { response, wasRetried } = await this.context.callWithRetry(() => records.write(name, next, version));
    const isOwnWrite = wasRetried && !response.ok && response.current?.value === next?.value;
    return isOwnWrite ? { ok: true, version: response.current?.version } : response;
  }

  /** Returns the new version. */
  async writeAndExpectOk(...write: Parameters<RecordClient['write']>): Promise<string | undefined> {
    const result = await this.write(...write);
    assert.ok(result.ok, `a write of ${JSON.stringify(write[0])} with the current version was refused`);
    return result.version;
  }

  /** Returns the current record. */
  async writeAndExpectConflict(...write: Parameters<RecordClient['write']>): Promise<StoredRecord | undefined> {
    const result = await this.write(...write);
    assert.ok(!result.ok, `a write of ${JSON.stringify(write[0])} with another version has succeeded`);
    return result.current;
  }

  /** Stores a value that does not expire during the case, and returns its version. */
  store(name: string, value: string, version?: string): Promise<string | undefined> {
    return this.writeAndExpectOk(name, { value, ttlMs: this.context.longLeaseMs }, version);
  }
}

async function connectTwo(context: TestContext): Promise<[RecordClient, RecordClient]> {
  const [first, second] = await context.connectTwo();
  return [new RecordClient(context, first), new RecordClient(context, second)];
}

function omitAge(record: StoredRecord | undefined): Omit<StoredRecord, 'ageMs'> | undefined {
  return record && { name: record.name, value: record.value, version: record.version };
}
