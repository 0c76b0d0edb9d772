import { randomUUID } from 'node:crypto';
import { INTERNALS } from '../../core/api/internals.js';
import type { Lock } from '../../core/api/lock.interface.js';
import { systemClock, toDate } from '../../utils/clock.js';
import type { Document, FenceCollection, Session } from './clients/recognize-mongodb.js';
import { createFencedError } from './sql-fence.js';

/**
 * The options of each write and commit. They override the URL, because a failover may undo a write that no majority
 * has confirmed.
 *
 * @internal
 */
export const DURABLE = { writeConcern: { w: 'majority', journal: true }, readPreference: 'primary' } as const;

/**
 * The write concern outside a transaction. Without `wtimeout`, a write would wait for as long as no majority answers.
 *
 * @internal
 */
export const BOUNDED_WRITE_CONCERN = { w: 'majority', j: true, wtimeout: 10_000 } as const;

const OUTSIDE_TRANSACTION = { ...DURABLE, writeConcern: BOUNDED_WRITE_CONCERN };

/** How long a write may wait for another transaction. It occupies a connection of the application while it waits. */
const MAX_BLOCKED_MS = 250;

type KeyTokenPairs = readonly (readonly [key: string, token: bigint])[];

/**
 * Writes the fencing tokens of one lock to MongoDB. The collection has two kinds of documents:
 *
 * | Document | `_id`                    | Fields                                                    |
 * | -------- | ------------------------ | --------------------------------------------------------- |
 * | fence    | the key                  | the largest `exclusive` and `shared` tokens, and `writer` |
 * | ticket   | `{ key, token, writer }` | none                                                      |
 *
 * Both also have the time `updatedAt`, which is only for users who delete old documents.
 *
 * MongoDB lets only one open transaction write a document, and has no read locks. An exclusive holder therefore writes
 * the fence in its transaction. Shared holders must not conflict with each other, so each of them creates a ticket
 * before its transaction, and deletes the ticket in its transaction. An exclusive holder deletes all older tickets, so
 * it either conflicts with an open shared transaction, or makes that transaction fail at its start.
 *
 * @internal
 */
export class MongoFence {
  private readonly exclusiveTokens: KeyTokenPairs;
  private readonly sharedTokens: KeyTokenPairs;
  /** Makes each update change the fence. An update that changes nothing does not conflict with other writers. */
  private readonly writer = randomUUID();
  private maxTimeMS = MAX_BLOCKED_MS;

  constructor(
    private readonly lock: Lock,
    private readonly collection: FenceCollection,
  ) {
    // Sort the keys, so that two transactions cannot abort each other in turns.
    const tokens = [...lock.fencingTokens].toSorted(([a], [b]) => (a < b ? -1 : 1));
    this.exclusiveTokens = tokens.filter(([key]) => lock[INTERNALS].getMaxHolders(key) === 1);
    this.sharedTokens = tokens.filter(([key]) => lock[INTERNALS].getMaxHolders(key) !== 1);
  }

  /**
   * Creates the tickets. Call this method once, before `storeSharedTokens`. The ticket is inserted first, so an
   * exclusive transaction that sees the shared token also sees the ticket and deletes it.
   */
  async createTickets(): Promise<void> {
    for (const [key, token] of this.sharedTokens) {
      const ticket = { _id: { key, token, writer: this.writer }, updatedAt: toDate(systemClock.wall()) };
      await this.collection.insertOne(ticket, OUTSIDE_TRANSACTION);
    }
  }

  /**
   * Stores the shared tokens. Call this method before the transaction begins. It fails with MaxTimeMSExpired or a write
   * conflict while an exclusive transaction is open, and may be repeated.
   */
  async storeSharedTokens(
    runInTransaction: (write: (session: Session) => Promise<Tokens>) => Promise<Tokens>,
  ): Promise<void> {
    for (const [key, token] of this.sharedTokens) {
      const tokens = { exclusive: 0n, shared: token };
      // A missing fence is inserted in a short transaction, which fails at once at a conflict. An upsert outside a
      // transaction ignores `maxTimeMS` while another transaction is inserting the same document.
      const stored =
        (await this.raiseExisting(key, tokens)) ??
        (await runInTransaction((session) => this.raise(session, key, tokens)));
      if (stored.exclusive >= token) throw createFencedError(this.lock);
    }
  }

  /**
   * Stores the exclusive tokens and deletes the tickets. These must be the first statements of the transaction. They
   * fail with a write conflict while the transaction of another holder is open.
   */
  async enter(session: Session): Promise<void> {
    for (const [key, token] of this.exclusiveTokens) {
      const stored = await this.raise(session, key, { exclusive: token, shared: token - 1n });
      if (stored.exclusive !== token || stored.shared !== token - 1n) throw createFencedError(this.lock);
      // MongoDB compares documents field by field, so this range has the tickets of the key with a lower token.
      await this.collection.deleteMany({ _id: { $gt: { key }, $lt: { key, token } } }, { session });
    }
    if ((await this.deleteTickets({ session })) < this.sharedTokens.length) throw createFencedError(this.lock);
  }

  /**
   * Starts to delete the tickets after a failed transaction, and does not wait, so that an unreachable server cannot
   * delay the error. The next exclusive holder deletes the tickets that remain.
   */
  discardTickets(): void {
    this.deleteTickets({ ...OUTSIDE_TRANSACTION, maxTimeMS: MAX_BLOCKED_MS }).catch(() => undefined);
  }

  /** Deletes the tickets of this fence, and returns how many there were. */
  private async deleteTickets(options: Document): Promise<number> {
    const ids = this.sharedTokens.map(([key, token]) => ({ key, token, writer: this.writer }));
    if (ids.length === 0) return 0;
    return (await this.collection.deleteMany({ _id: { $in: ids } }, options)).deletedCount;
  }

  /** Raises the tokens of a key to at least these values, and returns the tokens that it has afterwards. */
  private async raise(session: Session, key: string, tokens: Tokens): Promise<Tokens> {
    return parseTokens(await this.update(key, tokens, { session, upsert: true }));
  }

  /** Raises the tokens of a key outside a transaction. Returns undefined if the key has no fence. */
  private async raiseExisting(key: string, tokens: Tokens): Promise<Tokens | undefined> {
    try {
      const stored = await this.update(key, tokens, { ...OUTSIDE_TRANSACTION, maxTimeMS: this.maxTimeMS });
      return stored === null ? undefined : parseTokens(stored);
    } catch (error) {
      // The limit includes the wait for a majority, so a slow replica set needs more time for the next attempt.
      if (isWriteConcernError(error)) this.maxTimeMS *= 2;
      throw error;
    }
  }

  private update(key: string, tokens: Tokens, options: Document): Promise<Document | null> {
    const update = { $max: tokens, $set: { writer: this.writer }, $currentDate: { updatedAt: true } };
    return this.collection.findOneAndUpdate({ _id: key }, update, { ...options, returnDocument: 'after' });
  }
}

/**
 * Returns whether the write was applied and no majority confirmed it in time, which is not contention.
 *
 * @internal
 */
export function isWriteConcernError(error: unknown): boolean {
  return Reflect.get(Object(error), 'name') === 'MongoWriteConcernError';
}

function parseTokens(stored: Document | null): Tokens {
  // The options of the client decide whether an integer arrives as a number, a bigint or a Long.
  return { exclusive: BigInt(String(stored?.['exclusive'])), shared: BigInt(String(stored?.['shared'])) };
}

interface Tokens {
  readonly exclusive: bigint;
  readonly shared: bigint;
}
