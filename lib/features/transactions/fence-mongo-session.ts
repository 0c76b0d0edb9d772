import type { Lock } from '../../core/api/lock.interface.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { type Database, findDatabase, type Session } from './clients/recognize-mongodb.js';
import { DEFAULT_TABLE } from './fence.sql.js';
import { MongoFence } from './mongo-fence.js';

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
  const database = findDatabase(options.database);
  if (database === undefined) {
    throw new LockConfigError(
      'fence() cannot tell the database from a session. Write fence(session, { database }), with client.db() of the ' +
        'driver, or with an open Connection of Mongoose.',
    );
  }
  const { collection: name = DEFAULT_TABLE } = options;
  await assertCollectionExists(database, name);
  await new MongoFence(lock, database.collection(name)).enter(session);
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
