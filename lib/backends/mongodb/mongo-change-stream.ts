import type { Document } from 'mongodb';
import { onAbort } from '../../utils/abort.js';
import type { ChangeReceiver } from '../cas/utils/watchers.js';
import type { MongoConnection } from './mongo-connection.js';
import { ALL_WATCHERS } from './mongo-updates.js';

/** How long the server waits for a change before it sends an empty response, in milliseconds. */
const MAX_AWAIT_TIME_MS = 1_000;
/** The change stream occupies a connection. The commands of the store and the application need one each, too. */
const MIN_POOL_SIZE = 3;

/** The server reports a write either as an update or as a replacement. */
const NOTICE_FIELDS = ['updateDescription.updatedFields.notice', 'fullDocument.notice'];

interface Notification {
  readonly documentKey?: { readonly _id: string };
  /** The address, the version and the head of the value, separated by spaces. */
  readonly notice: string;
}

/** Selects the notices for one store, so that a hand-off wakes only the process of the next holder. */
function createPipeline(watcherId: string): Document[] {
  const isAddressed = { $regex: `^(${ALL_WATCHERS}|${watcherId}) ` };
  return [
    { $match: { $or: NOTICE_FIELDS.map((field) => ({ [field]: isAddressed })) } },
    { $project: { documentKey: 1, notice: { $ifNull: NOTICE_FIELDS.map((field) => `$${field}`) } } },
  ];
}

/**
 * Receives the keys of the writes that notify watchers, until the change stream fails or is aborted. A server that
 * stops responding is detected, because it has to send a response every second.
 */
export function receiveChanges(
  connection: MongoConnection,
  collection: string,
  watcherId: string,
  ...[{ signal }, onConnected, notify]: Parameters<ChangeReceiver>
): Promise<void> {
  return connection.withDatabase(async ({ client, db }) => {
    signal.throwIfAborted();
    const { maxPoolSize } = client.options;
    if (maxPoolSize !== 0 && maxPoolSize < MIN_POOL_SIZE) throw new Error('the pool is too small');
    const stream = db
      .collection(collection, { readPreference: 'primary', readConcern: { level: 'majority' } })
      .watch<Document, Notification>(createPipeline(watcherId), { maxAwaitTimeMS: MAX_AWAIT_TIME_MS });
    // The first resume token arrives as soon as the server has opened the stream, even if there is no change.
    stream.once('resumeTokenChanged', onConnected);
    const readNext = (): ReturnType<typeof stream.tryNext> =>
      new Promise((resolve, reject) => {
        const removeAbortListener = onAbort(signal, reject);
        void stream.tryNext().then(resolve, reject).finally(removeAbortListener);
      });
    try {
      // The server closes the stream if the collection is dropped.
      while (!stream.closed) {
        const change = await connection.withTimeout(MAX_AWAIT_TIME_MS + connection.timeoutMs, readNext);
        if (change?.documentKey === undefined) continue;
        notify(change.documentKey['_id'], Buffer.from(change.notice.replace(/^\S+ \d+ /, '')));
      }
      throw new Error('the change stream was closed');
    } finally {
      stream.off('resumeTokenChanged', onConnected);
      await connection.withTimeout(connection.timeoutMs, () => stream.close());
    }
  });
}
