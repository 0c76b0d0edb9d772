// The operations of the differential suite for Mongoose. Its own transaction uses `transactionAsyncLocalStorage`.
import { Schema } from 'mongoose';
import { attempt, differs, FAILURE, LET_ERROR_PASS, refused, USE_LOCK_ALONE } from './helpers.mjs';

/** Returns the model of the books. Its middleware reads in the transaction, and rejects one title. */
function getBooks({ client }) {
  if (client.models.Book !== undefined) return client.models.Book;
  const schema = new Schema({
    _id: Number,
    title: { type: String, required: true },
    wallet: { type: Number, ref: 'Wallet' },
    position: Number,
  });
  schema.pre('save', async function () {
    this.position = await this.constructor.countDocuments();
  });
  schema.post('save', async ({ title }) => (title === 'Rejected' ? Promise.reject(FAILURE) : undefined));
  return client.model('Book', schema.set('autoCreate', false).set('autoIndex', false));
}

export async function openData({ client }) {
  const books = client.db.collection('books');
  return {
    async reset() {
      await books.deleteMany();
      await books.insertMany([
        { _id: 1, title: 'Atlas', wallet: 97 },
        { _id: 2, title: 'Birds' },
      ]);
    },
    read: () => books.find().sort('_id').toArray(),
  };
}

const withBooks =
  (run) =>
  ({ orm }) =>
    run(getBooks(orm), orm.client);
const getCounts = ({ insertedCount, modifiedCount, deletedCount }) => ({ insertedCount, modifiedCount, deletedCount });

export function getOperations() {
  const rename = { title: 'Maps' };
  return {
    'create(), with middleware': withBooks(async (books) => [
      await books.create({ _id: 3, title: 'Clouds' }),
      await books.create({ _id: 4, title: 'Dunes' }),
    ]),
    // Mongoose 8.5 does not add the session of its own transaction here.
    'insertMany()': ({ db, orm }) =>
      getBooks(orm).insertMany(
        [3, 4].map((id) => ({ _id: id, title: `Part ${id}` })),
        { session: db },
      ),
    'save() of a change': withBooks(async (books) => (await books.findById(1)).set(rename).save()),
    'deleteOne() of a document': withBooks(async (books) => getCounts(await (await books.findById(1)).deleteOne())),
    'updateMany()': withBooks((books) => books.updateMany({}, rename).then(getCounts)),
    'an upsert': withBooks((books) =>
      books.findOneAndUpdate({ _id: 3 }, rename, { upsert: true, returnDocument: 'after' }),
    ),
    'replaceOne()': withBooks((books) => books.replaceOne({ _id: 1 }, rename).then(getCounts)),
    'bulkWrite()': withBooks((books) =>
      books
        .bulkWrite([{ deleteOne: { filter: { _id: 1 } } }, { insertOne: { document: { _id: 3, ...rename } } }])
        .then(getCounts),
    ),
    'populate()': withBooks((books) => books.findById(1).populate('wallet').lean()),
    'reads after a write': withBooks(async (books) => {
      await books.deleteOne({ _id: 1 });
      return [
        await books.distinct('title'),
        await books.exists({ _id: 1 }),
        await books.aggregate([{ $count: 'all' }]),
      ];
    }),
    'a cursor': withBooks(async (books) => {
      await books.updateMany({}, rename);
      const titles = [];
      for await (const { title } of books.find().batchSize(1).cursor()) titles.push(title);
      return titles;
    }),
    'a caught validation error': withBooks((books) =>
      attempt(() => books.create({ _id: 3 }))
        .then(() => books.deleteMany())
        .then(getCounts),
    ),
    'a caught orFail()': withBooks((books) => attempt(() => books.findById(404).orFail())),
    'a caught error of middleware': withBooks((books) => attempt(() => books.create({ _id: 3, title: 'Rejected' }))),
    'a duplicate': withBooks((books) => books.create({ _id: 1, ...rename })),
    'a caught duplicate': refused(
      LET_ERROR_PASS,
      withBooks((books) => attempt(() => books.create({ _id: 1, ...rename }))),
    ),
    'a caught inner transaction': refused(
      LET_ERROR_PASS,
      withBooks((books, connection) =>
        attempt(() => connection.transaction(() => books.deleteMany().then(() => Promise.reject(FAILURE)))),
      ),
    ),
    'the collection of a model': differs(
      'All queries join',
      { result: 1 },
      withBooks(async (books) => {
        await books.deleteOne({ _id: 1 });
        return books.collection.countDocuments();
      }),
    ),
    'a bulk operation of the driver': refused(
      /Use bulkWrite/,
      withBooks((books) => books.collection.initializeUnorderedBulkOp().insert({ _id: 3 }).execute()),
    ),
    'a manual transaction': refused(
      USE_LOCK_ALONE,
      withBooks(async (books, connection) => {
        const session = await connection.startSession();
        session.startTransaction();
        await books.deleteMany({}, { session }).finally(() => session.endSession());
      }),
    ),
  };
}
