// The plain driver, for own-transaction-suite.mjs.
import { MongoClient } from 'mongodb';
import { POOL_SIZE } from './helpers.mjs';

export async function open(url) {
  const client = await MongoClient.connect(url, { maxPoolSize: POOL_SIZE });
  const database = client.db();
  const wallets = database.collection('wallets');
  const optionsOf = (session) => (session ? { session } : {});
  return {
    client,
    injected: null,
    fenceOptions: { database },
    transaction: (body) => client.withSession((session) => session.withTransaction(body)),
    listNonTransactions: () => [client.startSession()],
    read: async (session, id) => (await wallets.findOne({ _id: id }, optionsOf(session))).balance,
    write: (session, id, balance) => wallets.updateOne({ _id: id }, { $set: { balance } }, optionsOf(session)),
    add: (session, id, amount) => wallets.updateOne({ _id: id }, { $inc: { balance: amount } }, optionsOf(session)),
    createFences: () => database.createCollection('nestjs_locked_fences'),
    dropFences: () => database.dropCollection('nestjs_locked_fences'),
    close: () => client.close(),
  };
}
