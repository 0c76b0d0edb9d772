import { TransactionalAdapterMongoose } from '@nestjs-cls/transactional-adapter-mongoose';
import { Mongoose, Schema } from 'mongoose';
import { fromMongoose } from 'nestjs-locked/transactions';

export const modes = ['direct', 'host'];

export async function open(url, mode) {
  const mongoose = new Mongoose().set('transactionAsyncLocalStorage', mode === 'direct');
  const client = await mongoose.createConnection(url).asPromise();
  const wallets = client.model('Wallet', new Schema({ _id: Number, balance: Number }), 'wallets');
  return {
    client,
    adapt: (options) => fromMongoose(client, options),
    clsAdapter: (mongooseConnectionToken) => new TransactionalAdapterMongoose({ mongooseConnectionToken }),
    // Without a host, the models find the session by themselves.
    current: () => null,
    outside: null,
    transaction: (body) => client.transaction(body),
    read: async (session, id) => (await wallets.findById(id, null, optionsOf(session))).balance,
    write: (session, id, balance) => wallets.updateOne({ _id: id }, { balance }, optionsOf(session)),
    fail: (session) => wallets.create([{ _id: 1 }], optionsOf(session)),
    dropFences: () => client.dropCollection('nestjs_locked_fences'),
    close: () => client.close(),
  };
}

function optionsOf(session) {
  return session ? { session } : {};
}
