import { LockConfigError } from '../../errors/lock-config.error.js';
import type { MongoConnection } from './mongo-connection.js';

/** The versions of the wire protocol that MongoDB 6.0 and 8.0 introduced. */
const WIRE_VERSIONS = { mongodb6: 17, mongodb8: 25 };

/** The filters that match the values, the tombstones, the placeholders and the counter of `MongoCollection`. */
const OWN_DOCUMENTS = [
  { _id: { $type: 'string' }, version: { $type: 'long' }, value: { $exists: true }, writtenAt: { $type: 'date' } },
  // The version of a placeholder is negative, and that of a tombstone is a time in microseconds.
  { _id: { $type: 'string' }, version: { $type: 'long' }, $or: [{ version: { $lt: 0 } }, { version: { $gt: 1e14 } }] },
  { _id: 0, block: { $exists: true } },
];

/** The optional features of a server. */
export interface ServerFeatures {
  /** Whether the server has the command `bulkWrite`, which reports a result for each of its writes. */
  readonly hasBulkWrite: boolean;
  /**
   * Whether a change stream reports a write at once. A standalone server has no change streams, and `mongos` holds an
   * event back until the idle shards have advanced their clocks, for up to 10 s (SERVER-80427 of MongoDB).
   */
  readonly hasPromptChangeStreams: boolean;
}

interface CollectionInfo {
  readonly type: string;
  readonly options: { readonly capped?: boolean; readonly collation?: object };
}

interface IndexInfo {
  readonly name: string;
  readonly key: object;
  readonly unique?: boolean;
  readonly expireAfterSeconds?: number;
}

/** The response of a command that returns a list. */
export interface CursorResponse<Item> {
  readonly cursor: { readonly firstBatch: readonly Item[] };
}

/**
 * Checks that the server and the collection can store locks. Creates the collection and its TTL index if they are
 * missing.
 *
 * @param onServerTime Called as soon as the server has told its time.
 * @throws LockConfigError if the server is too old, or if the collection could confuse, refuse or delete locks, or
 * if the TTL index could delete documents of the application.
 */
export async function verifyCollection(
  connection: MongoConnection,
  name: string,
  onServerTime: (time: Date) => void,
): Promise<ServerFeatures> {
  const { maxWireVersion, localTime, isStandalone, isRouter } = await connection.describeServer();
  onServerTime(localTime);
  if (maxWireVersion < WIRE_VERSIONS.mongodb6) {
    throw new LockConfigError('mongodb: the server is too old. Use MongoDB 6 or later');
  }
  if ((await connection.withDatabase(async ({ db }) => db.databaseName)) === 'local') {
    throw new LockConfigError(
      'mongodb: the database local is not replicated. Set another one with the option database',
    );
  }
  if (!(await readIndexes(connection, name)).some(isExpiryIndex)) {
    await assertNoForeignDocuments(connection, name);
    await connection.run({
      createIndexes: name,
      indexes: [{ name: 'expiresAt_1', key: { expiresAt: 1 }, expireAfterSeconds: 0 }],
      writeConcern: connection.durableWriteConcern,
      // By default, the command waits for all members, even for one that is down.
      ...(!isStandalone && { commitQuorum: 'majority' }),
    });
  }
  return { hasBulkWrite: maxWireVersion >= WIRE_VERSIONS.mongodb8, hasPromptChangeStreams: !isStandalone && !isRouter };
}

/** Verifies the collection, and returns its indexes. A missing collection has none. */
async function readIndexes(connection: MongoConnection, name: string): Promise<readonly IndexInfo[]> {
  const refuse = (problem: string): LockConfigError => createCollectionError(name, problem);
  const collections = await connection.run<CursorResponse<CollectionInfo>>({ listCollections: 1, filter: { name } });
  const [collection] = collections.cursor.firstBatch;
  if (collection === undefined) return [];
  if (collection.type !== 'collection') throw refuse(`is of the type ${collection.type}`);
  if (collection.options.capped) throw refuse('is capped, so it may delete locks that are held');
  if (collection.options.collation) throw refuse('has a collation, so it may treat different keys as equal');
  const indexes = (await connection.run<CursorResponse<IndexInfo>>({ listIndexes: name })).cursor.firstBatch;
  for (const index of indexes.filter(({ key }) => !isOnField(key, '_id'))) {
    if (index.unique) throw refuse(`has the unique index ${index.name}, which may refuse locks`);
    if (index.expireAfterSeconds !== undefined && !isExpiryIndex(index)) {
      throw refuse(`has the TTL index ${index.name}, which may delete locks that are held`);
    }
  }
  return indexes;
}

async function assertNoForeignDocuments(connection: MongoConnection, name: string): Promise<void> {
  const { cursor } = await connection.run<CursorResponse<object>>({
    find: name,
    filter: { $nor: OWN_DOCUMENTS },
    projection: { _id: 1 },
    limit: 1,
    singleBatch: true,
  });
  if (cursor.firstBatch.length === 0) return;
  throw createCollectionError(name, 'has other documents, which the TTL index of the locks could delete');
}

function createCollectionError(name: string, problem: string): LockConfigError {
  return new LockConfigError(
    `mongodb: the collection ${name} ${problem}. Set another name with the option collection, and the backend ` +
      'creates a suitable one. In the CLI, pass that name as --table',
  );
}

function isExpiryIndex({ key, expireAfterSeconds }: IndexInfo): boolean {
  return expireAfterSeconds !== undefined && isOnField(key, 'expiresAt');
}

function isOnField(indexKey: object, field: string): boolean {
  return Object.keys(indexKey).join() === field;
}
