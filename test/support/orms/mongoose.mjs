import assert from 'node:assert/strict';
import { AsyncResource } from 'node:async_hooks';
import { Mongoose, Schema } from 'mongoose';
import { currentTransaction, fromMongoose } from 'nestjs-locked/transactions';
import { assertJoins, assertRefused, FAILURE, POOL_SIZE } from './helpers.mjs';
import { toInjected } from './instrumentation.mjs';

/** In the mode "storage", the application uses the option `transactionAsyncLocalStorage`. */
export async function open(url, { mode }) {
  const mongoose = new Mongoose().set('transactionAsyncLocalStorage', mode === 'storage');
  const client = toInjected(await mongoose.createConnection(url, { maxPoolSize: POOL_SIZE }).asPromise());
  const schema = new Schema({ _id: Number, balance: Number });
  const wallets = client.model('Wallet', schema, 'wallets');
  await wallets.init();
  return {
    client,
    wallets,
    schema,
    // Services pass no session.
    injected: null,
    adapt: (options) => fromMongoose(client, options),
    async clsAdapter(mongooseConnectionToken) {
      const { TransactionalAdapterMongoose } = await import('@nestjs-cls/transactional-adapter-mongoose');
      return new TransactionalAdapterMongoose({ mongooseConnectionToken });
    },
    hasSavepoints: false,
    transaction: (body) => client.transaction(body),
    read: async (session, id) => (await wallets.find({ _id: id }, null, optionsOf(session)))[0].balance,
    write: (session, id, balance) => wallets.updateOne({ _id: id }, { balance }, optionsOf(session)),
    add: (session, id, amount) => wallets.updateOne({ _id: id }, { $inc: { balance: amount } }, optionsOf(session)),
    fail: (session) => wallets.create([{ _id: 99 }], optionsOf(session)),
    addWithDriver: (id, amount) =>
      client.db.collection('wallets').updateOne({ _id: id }, { $inc: { balance: amount } }),
    removeHook: () => void (client.collection = (name) => client.db.collection(name)),
    fenceOptions: { database: client },
    listNonTransactions: async () => [await client.startSession()],
    createFences: () => client.createCollection('nestjs_locked_fences'),
    dropFences: () => client.dropCollection('nestjs_locked_fences'),
    close: () => client.close(),
  };
}

function optionsOf(session) {
  return session ? { session } : {};
}

export const CASES = {
  async 'closing the client ends an open transaction on the server'({ start, b, key, id }) {
    const a = await start();
    const close = AsyncResource.bind(() => a.orm.close());
    await assert.rejects(a.run(key, () => a.add(id).then(close)));
    await a.app.close();
    // Unlike `withTransaction`, this transaction fails at once if another one still has the document.
    const session = await b.orm.client.startSession();
    session.startTransaction();
    await b.orm.client.db.collection('wallets').updateOne({ _id: id }, { $inc: { balance: 1 } }, { session });
    await session.endSession();
  },

  async 'each kind of operation of a model joins'(context) {
    const { a, id } = context;
    const { wallets } = a.orm;
    const [filter, update] = [{ _id: id }, { $inc: { balance: 1 } }];
    const work = async () => {
      await wallets.insertMany([{ _id: 1001 }, { _id: 1002 }, { _id: 1003 }]);
      await wallets.create({ _id: 1004 });
      const added = { _id: { $gt: 1000 } };
      assert.equal(await wallets.countDocuments(added), 4);
      assert.equal((await wallets.distinct('_id', added)).length, 4);
      assert.equal((await wallets.aggregate([{ $match: added }])).length, 4);
      for await (const wallet of wallets.find(added).batchSize(1).cursor())
        await wallets.replaceOne({ _id: wallet.id }, { balance: 1 });
      await wallets.findOneAndReplace({ _id: 1001 }, { balance: 2 });
      assert.equal((await wallets.findOneAndDelete({ _id: 1001 })).balance, 2);
      await (await wallets.findById(1002)).deleteOne();
      assert.equal((await wallets.deleteMany({ ...added, balance: 1 })).deletedCount, 2);
      await wallets.updateMany(filter, update);
      await wallets.findOneAndUpdate(filter, update).session(null);
      await wallets.bulkWrite([{ updateOne: { filter, update } }]);
      await wallets.collection.updateOne(filter, update);
      const wallet = await wallets.findById(id);
      wallet.balance += 1;
      await wallet.save();
    };
    await assertJoins(context, work, 5);
  },

  async 'a model of useDb() joins, and a lock inside its transaction is refused'(context) {
    const { a, key, id } = context;
    const relative = a.orm.client.useDb(a.orm.client.name);
    const wallets = relative.model('Wallet', a.orm.schema, 'wallets');
    await wallets.init();
    await assertJoins(context, () => wallets.updateOne({ _id: id }, { $inc: { balance: 1 } }));
    await assert.rejects(
      relative.transaction(() => a.locks.run(key, assert.fail)),
      /inside an open transaction/,
    );
  },

  async 'a document from the transaction can be saved after it'({ a, b, key, id }) {
    const wallet = await a.run(key, () => a.orm.wallets.findById(id));
    await wallet.set({ balance: 1 }).save();
    assert.equal(await b.readCommitted(id), 1);
  },

  async 'the driver joins with the session of currentTransaction or of an inner transaction'(context) {
    const { a, id } = context;
    const { client } = a.orm;
    const add = (options) => client.db.collection('wallets').updateOne({ _id: id }, { $inc: { balance: 1 } }, options);
    await assertJoins(context, () => add({ session: currentTransaction(client) }));
    await assertJoins(context, () => client.transaction((session) => add({ session })));
  },

  async 'a listener does not use the session that a document has remembered'({ a, b, key, id }) {
    const saved = new Promise((resolve) =>
      a.events.once('loaded', (wallet) => resolve(wallet.set({ balance: 1 }).save())),
    );
    const call = a.run(key, async () => {
      a.events.emit('loaded', await a.orm.wallets.findById(id).session(currentTransaction(a.orm.client)));
      for (let n = 0; n < 3; n += 1) await a.read(id);
      throw FAILURE;
    });
    await assert.rejects(call, FAILURE);
    await saved;
    assert.equal(await b.readCommitted(id), 1);
  },

  async 'a manual transaction is refused, and so is a commit by the code'(context) {
    const { a, id } = context;
    const session = await a.orm.client.startSession();
    const work = () => {
      session.startTransaction();
      return a.orm.add(session, id, 1);
    };
    await assertRefused(context, work, /begun manually/).finally(() => session.endSession());
    await assertRefused(context, () => currentTransaction(a.orm.client).commitTransaction(), /cannot be committed/);
  },
};
