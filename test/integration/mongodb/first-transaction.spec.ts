import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { type Connection, Mongoose, Schema } from 'mongoose';
import { LockManager } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { fromMongoose } from 'nestjs-locked/transactions';
import { type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';

describe('the first Mongoose transaction after a start', () => {
  let server: MongoDbServer;
  let connection: Connection;
  let locks: LockManager;

  beforeAll(async () => {
    server = await startMongoDb();
  });

  afterAll(() => server.stop());

  beforeEach(async () => {
    connection = await new Mongoose().createConnection(server.url).asPromise();
    locks = new LockManager({ backend: new TestingBackend(), transactions: fromMongoose(connection) });
  });

  afterEach(async () => {
    await locks.close();
    await connection.dropDatabase();
    await connection.close();
  });

  it.each(['create', 'createIndexes'])('waits until the command %s of a model has ended', async (command) => {
    const data = { failCommands: [command], namespace: 'test.orders', blockConnection: true, blockTimeMS: 500 };
    await server.admin.command({ configureFailPoint: 'failCommand', mode: { times: 1 }, data });
    const orders = connection.model('Order', new Schema({ number: { type: Number, index: true } }));

    await locks.run('order', { transaction: true }, async () => {
      // If the transaction has begun too early, the collection now changes after its snapshot, and MongoDB aborts it.
      await orders.init();
      await orders.create({ number: 1 });
    });

    expect(await orders.countDocuments()).toBe(1);
  });

  it('runs although an index cannot be built', async () => {
    const duplicates = [{ number: 1 }, { number: 1 }];
    await server.client.db().collection('orders').insertMany(duplicates);
    const orders = connection.model('Order', new Schema({ number: { type: Number, unique: true } }));
    await expect(orders.init()).rejects.toMatchObject({ code: 11_000 });

    await locks.run('order', { transaction: true }, () => orders.create({ number: 2 }));

    expect(await orders.countDocuments()).toBe(3);
  });

  it('runs although the build of an index does not end', async () => {
    const configureFailPoint = 'hangAfterStartingIndexBuild';
    await server.client.db().collection('reports').insertOne({ year: 2026 });
    await server.admin.command({ configureFailPoint, mode: 'alwaysOn' });
    const reports = connection.model('Report', new Schema({ year: { type: Number, index: true } }));
    try {
      expect(await locks.run('order', { transaction: true }, async () => 'done')).toBe('done');
    } finally {
      await server.admin.command({ configureFailPoint, mode: 'off' });
      await reports.init();
    }
  });
});
