import type { Lock } from '../../core/api/lock.interface.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { hasMethods } from './clients/has-methods.js';
import { DEFAULT_TABLE } from './fence.sql.js';
import { type FenceCollection, MongoFence } from './mongo-fence.js';

/** The public members of the driver's `ClientSession` that the fence uses. Mongoose has the same class. */
interface Session {
  readonly hasEnded?: unknown;
  inTransaction(): boolean;
}

/** The public members of the driver's `Db` that the fence uses. */
interface Database {
  readonly databaseName: string;
  collection(name: string): FenceCollection;
  listCollections(filter: object, options: object): { toArray(): Promise<unknown[]> };
}

/**
 * Returns whether an object is a session of MongoDB. A mock has the methods of one, but not its state.
 *
 * @internal
 */
export function isMongoSession(candidate: object): candidate is Session {
  return hasMethods<Session>(candidate, 'inTransaction') && typeof candidate.hasEnded === 'boolean';
}

/**
 * Stores the tokens of an exclusive lock in the open transaction of a session. While the transaction of an earlier
 * holder is open, it fails with the driver's write conflict, after which `withTransaction()` begins again.
 *
 * @throws LockConfigError if the session is in no transaction, or if the database or the collection is missing.
 * @internal
 */
export async function fenceMongoSession(
  lock: Lock,
  session: Session,
  options: { readonly database?: unknown; readonly collection?: string | undefined },
): Promise<void> {
  if (!session.inTransaction()) {
    throw new LockConfigError(
      'fence() needs an open transaction, or it protects nothing. Call it in the callback of withTransaction(), or of ' +
        "Mongoose's transaction().",
      lock.key,
    );
  }
  const database = resolveDatabase(options.database);
  const { collection: name = DEFAULT_TABLE } = options;
  await assertCollectionExists(database, name);
  const collection = database.collection(name);
  await new MongoFence(lock, collection, bindToSession(collection, session)).enter();
}

function resolveDatabase(value: unknown): Database {
  // A Connection of Mongoose has its `Db` in this property.
  const database: object = Object(Reflect.get(Object(value), 'db') ?? value);
  if (hasMethods<Database>(database, 'collection', 'listCollections') && 'databaseName' in database) return database;
  throw new LockConfigError(
    'fence() cannot tell the database from a session. Write fence(session, { database }), with client.db() of the ' +
      'driver, or with an open Connection of Mongoose.',
  );
}

/**
 * Fails if the collection is missing. Otherwise the write of the fence would create it, and two transactions could pass
 * the fence at the same time. MongoDB refuses this command in a transaction, so it is sent without the session.
 */
async function assertCollectionExists(database: Database, name: string): Promise<void> {
  const options = { nameOnly: true, authorizedCollections: true, readPreference: 'primary' };
  if ((await database.listCollections({ name }, options).toArray()).length > 0) return;
  throw new LockConfigError(
    `The collection ${name} for fencing tokens does not exist in the database ${database.databaseName}. ` +
      `Create it in a migration: db.createCollection(${JSON.stringify(name)})`,
  );
}

function bindToSession(collection: FenceCollection, session: Session): FenceCollection {
  return {
    insertOne: (document, options) => collection.insertOne(document, { ...options, session }),
    findOne: (filter, options) => collection.findOne(filter, { ...options, session }),
    findOneAndUpdate: (filter, update, options) => collection.findOneAndUpdate(filter, update, { ...options, session }),
    deleteMany: (filter, options) => collection.deleteMany(filter, { ...options, session }),
  };
}
