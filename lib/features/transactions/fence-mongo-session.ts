import { randomUUID } from 'node:crypto';
import { INTERNALS, type LockInternals } from '../../core/api/internals.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { LockConfigError } from '../../errors/lock-config.error.js';
import { systemClock } from '../../utils/clock.js';
import { type Database, findDatabase, type Session } from './clients/recognize-mongodb.js';
import { isDatabaseError } from './database-errors.js';
import { createFencedError, FENCE_TIMEOUT_MS, rejectBlockedFence } from './fence-errors.js';
import { DEFAULT_TABLE } from './statements.js';

/** Before its version 5.7, the driver can return a document only inside the metadata. */
const UPSERT_OPTIONS = { upsert: true, returnDocument: 'after', includeResultMetadata: true };

/** The sessions whose fences have passed for one key of one lock. */
class FencedSessions {
  private static readonly byOriginalLock = new WeakMap<LockInternals, FencedSessions>();
  private sessions: readonly Session[] = [];
  /** The time of the first conflict since a fence has last passed. */
  private blockedSince: number | undefined;

  static of(lock: Lock, key: string): FencedSessions {
    const original = lock[INTERNALS].getOriginalLock(key);
    const sessions = this.byOriginalLock.get(original) ?? new FencedSessions();
    this.byOriginalLock.set(original, sessions);
    return sessions;
  }

  recordPass(session: Session): void {
    this.sessions = [...this.listOpenBeside(session), session];
    this.blockedSince = undefined;
  }

  /** Returns for how many milliseconds an open transaction of the same lock has let no fence pass. */
  recordConflict(session: Session): number {
    if (this.listOpenBeside(session).length === 0) return 0;
    const now = systemClock.now();
    this.blockedSince ??= now;
    return now - this.blockedSince;
  }

  private listOpenBeside(session: Session): Session[] {
    return this.sessions.filter((other) => other !== session && other.inTransaction());
  }
}

/**
 * Stores the tokens of an exclusive lock in the open transaction of a session. While another fenced transaction is
 * open, it fails with the driver's write conflict, after which `withTransaction()` begins again.
 *
 * @throws LockConfigError if the session is in no transaction, if the database or the collection is missing, or if a
 * transaction of the same lock has caused conflicts for `FENCE_TIMEOUT_MS`.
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
  // The tokens are sorted by their keys, so two transactions cannot abort each other in turns.
  for (const [key, token] of lock.fencingTokens) {
    // `writer` makes each update change the document. An update that changes nothing would conflict with no other.
    const update = { $max: { token }, $set: { writer: randomUUID() }, $currentDate: { updatedAt: true } };
    const { value: stored } = await database
      .collection(name)
      .findOneAndUpdate({ _id: key }, update, { session, ...UPSERT_OPTIONS })
      .catch((error: unknown) => {
        if (!isDatabaseError(error, 'writeConflict')) throw error;
        // An open transaction blocks this one if it has any of the keys, whichever has caused the conflict.
        const waitedMs = lock.keys.map((each) => FencedSessions.of(lock, each).recordConflict(session));
        if (Math.max(...waitedMs) < FENCE_TIMEOUT_MS) throw error;
        return rejectBlockedFence(lock, error);
      });
    // The options of the client decide whether an integer arrives as a number, a bigint or a Long.
    if (String(stored?.['token']) !== String(token)) throw createFencedError(lock);
  }
  for (const key of lock.keys) FencedSessions.of(lock, key).recordPass(session);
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
