import { Mongoose, Schema } from 'mongoose';
import { POOL_SIZE } from './helpers.mjs';
import { toInjected } from './instrumentation.mjs';

/** In the mode "storage", the application uses the option `transactionAsyncLocalStorage`. */
export async function open(url, { mode }) {
  const mongoose = new Mongoose();
  if (mode === 'storage') mongoose.set('transactionAsyncLocalStorage', true);
  const client = toInjected(await mongoose.createConnection(url, { maxPoolSize: POOL_SIZE }).asPromise());
  const schema = new Schema({ _id: Number, balance: Number });
  const wallets = client.model('Wallet', schema, 'wallets');
  await wallets.init();
  return {
    client,
    exported: { ...mongoose, ...mongoose.mongo, wallets },
    injected: null,
    ...(mode === 'storage' && { getDb: () => null }),
    async clsAdapter(mongooseConnectionToken) {
      const { TransactionalAdapterMongoose } = await import('@nestjs-cls/transactional-adapter-mongoose');
      return new TransactionalAdapterMongoose({ mongooseConnectionToken });
    },
    transaction: (body) => client.transaction(body),
    read: async (session, id) => (await wallets.find({ _id: id }, null, optionsOf(session)))[0].balance,
    write: (session, id, balance) => wallets.updateOne({ _id: id }, { balance }, optionsOf(session)),
    add: (session, id, amount) => wallets.updateOne({ _id: id }, { $inc: { balance: amount } }, optionsOf(session)),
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
