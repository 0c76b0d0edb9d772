import { AsyncLocalStorage } from 'node:async_hooks';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import type { Collection } from 'mongodb';
import { type Connection, type Model, Mongoose } from 'mongoose';
import { LockConfigError, LockManager, type RunOptions } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { TestingBackend } from 'nestjs-locked/testing';
import { fence, fromTransactionHost, type MongoTransactionOptions } from 'nestjs-locked/transactions';
import { captureError, CriticalSection } from '../../support/applications/apps.js';
import { createMongooseHost } from '../../support/applications/create-transaction-host.js';
import { type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import { until } from '../../support/time/until.js';

const EXCLUSIVE: RunOptions = { transaction: true };
const SHARED: RunOptions = { transaction: true, mode: 'shared' };
const DURABLE = { writeConcern: { w: 'majority' }, readPreference: 'primary' } as const;
const FENCED = { code: 'LOCK_LOST', reason: 'fenced' };

const mongoose = new Mongoose();
let server: MongoDbServer;
let connection: Connection;
let host: ReturnType<typeof createMongooseHost>;
let notes: Model<{ text: string }>;
let fences: Collection<{ _id: string; updatedAt: Date }>;
let backend: TestingBackend;
let managers: LockManager[];
let writeConflictCount: number;
let commits: Record<string, unknown>[];
let writesOutsideTransactions: Record<string, unknown>[];

beforeAll(async () => {
  server = await startMongoDb();
  // The fence must override these options.
  const url = `${server.url}&w=0&readPreference=secondary`;
  connection = await mongoose.createConnection(url, { monitorCommands: true, autoCreate: false }).asPromise();
  connection.getClient().on('commandFailed', ({ failure }) => {
    if (Reflect.get(failure, 'codeName') === 'WriteConflict') writeConflictCount += 1;
  });
  connection.getClient().on('commandStarted', ({ commandName, command }) => {
    if (commandName === 'commitTransaction') commits.push(command);
    const isWrite = ['create', 'insert', 'findAndModify'].includes(commandName);
    if (isWrite && !('autocommit' in command)) writesOutsideTransactions.push(command);
  });
  host = createMongooseHost(connection);
  notes = connection.model('Note', new mongoose.Schema({ text: { type: String, required: true } }));
  await server.client.db().createCollection('notes');
  fences = server.client.db().collection('nestjs_locked_fences');
});

afterAll(async () => {
  await connection.close();
  await server.stop();
});

beforeEach(async () => {
  backend = new TestingBackend();
  managers = [];
  writeConflictCount = 0;
  commits = [];
  writesOutsideTransactions = [];
  await Promise.all([fences.deleteMany(), server.client.db().collection('notes').deleteMany()]);
});

afterEach(async () => {
  jest.restoreAllMocks();
  await Promise.all(managers.map((manager) => manager.close()));
});

/** Returns the locks of one more replica. */
function createLocks(options?: Partial<MongoTransactionOptions>, client = connection): LockManager {
  // With the long lease, a holder does not notice `backend.expire`, like a process that is paused.
  const transactions = fromTransactionHost(client === connection ? host : createMongooseHost(client), {
    database: client,
    ...options,
  });
  const manager = new LockManager({ backend, waitMs: 120_000, leaseMs: 600_000, transactions });
  managers.push(manager);
  return manager;
}

async function write(text: string): Promise<void> {
  await notes.create([{ text }], { session: host.tx });
}

async function readCommitted(): Promise<unknown[]> {
  return server.client.db().collection('notes').distinct('text');
}

function countTickets(): Promise<number> {
  return fences.countDocuments({ _id: { $type: 'object' } });
}

async function untilNoTicketIsLeft(): Promise<void> {
  await until('no ticket is left', async () => (await countTickets()) === 0);
}

async function failNext(command: string, data: object): Promise<void> {
  const failure = { failCommands: [command], ...data };
  await server.admin.command({ configureFailPoint: 'failCommand', mode: { times: 1 }, data: failure });
}

/** Returns a body whose first run has a write conflict with a change that follows its snapshot. */
async function createConflictingBody(): Promise<jest.Mock<() => Promise<void>>> {
  const outside = server.client.db().collection('notes');
  await outside.insertOne({ text: 'old' });
  const body = jest.fn(async () => {
    await notes.findOne().session(host.tx);
    if (body.mock.calls.length === 1) await outside.updateOne({}, { $set: { text: 'outside' } });
    await notes.updateOne({}, { text: 'inside' }).session(host.tx);
  });
  return body;
}

/** Lets `overtake` run after the next call has got its lock and lost it, and before its transaction begins. */
function pauseBeforeTransaction(key: string, overtake: () => Promise<unknown>): void {
  jest.spyOn(connection, 'transaction').mockImplementationOnce(async (body, options) => {
    await backend.expire(key);
    await overtake();
    return connection.transaction(body, options);
  });
}

/** Runs `body` outside the locks and transactions of the calling code. */
const runDetached = AsyncLocalStorage.snapshot();

describe("fence() in the application's own transaction", () => {
  it('refuses a holder after a later one has written', async () => {
    await server.client.db().createCollection('own_fences');
    const writeFenced = (text: string): Promise<void> =>
      createLocks().run('a', () =>
        connection.transaction(async (session) => {
          await fence(session, { database: connection, collection: 'own_fences' });
          await notes.create([{ text }], { session });
        }, DURABLE),
      );
    pauseBeforeTransaction('a', () => runDetached(() => writeFenced('next')));
    const error = await captureError(writeFenced('late'));
    expect(await readCommitted()).toEqual(['next']);
    expect(error).toMatchObject(FENCED);
  });
});

describe('the driver', () => {
  it.each([EXCLUSIVE, SHARED])(
    'runs the body again after a write conflict, as without the lock, %j',
    async (options) => {
      const control = await createConflictingBody();
      await host.withTransaction(DURABLE, control);
      await server.client.db().collection('notes').deleteMany();
      const body = await createConflictingBody();
      await createLocks().run('a', options, body);
      expect([control.mock.calls.length, body.mock.calls.length]).toEqual([2, 2]);
      expect(await readCommitted()).toEqual(['inside']);
    },
  );

  it('runs the body again after a transient error of the commit', async () => {
    let runs = 0;
    await failNext('commitTransaction', { errorCode: 112 });
    await createLocks().run('a', EXCLUSIVE, () => write(`run ${++runs}`));
    expect(await readCommitted()).toEqual(['run 2']);
  });

  it('runs the body again if it has caught the error that aborted the transaction', async () => {
    const body = await createConflictingBody();
    await createLocks().run('a', EXCLUSIVE, () => body().catch(() => undefined));
    expect(await readCommitted()).toEqual(['inside']);
  });

  it('does not run the body again if a later holder has come between the runs', async () => {
    const body = jest.fn(async () => {
      await server.admin.command({ killSessions: [host.tx?.id] });
      await backend.expire('a');
      await runDetached(() => createLocks().run('a', EXCLUSIVE, () => write('next')));
      await write('late');
    });
    await expect(createLocks().run('a', EXCLUSIVE, body)).rejects.toMatchObject(FENCED);
    expect(body).toHaveBeenCalledTimes(1);
    expect(await readCommitted()).toEqual(['next']);
  });

  it('repeats only the commit if its result is unknown', async () => {
    const body = jest.fn(() => write('a'));
    await failNext('commitTransaction', { closeConnection: true });
    await createLocks().run('a', EXCLUSIVE, body);
    expect(body).toHaveBeenCalledTimes(1);
    expect(commits).toHaveLength(2);
    expect(await readCommitted()).toEqual(['a']);
  });

  it('does not retry other errors, and rolls back', async () => {
    const error = new Error('declined');
    const body = jest.fn(() => write('a').then(() => Promise.reject(error)));
    await expect(createLocks().run('a', SHARED, body)).rejects.toBe(error);
    expect(body).toHaveBeenCalledTimes(1);
    expect(await readCommitted()).toEqual([]);
    await untilNoTicketIsLeft();
  });
});

describe('the fence', () => {
  it.each(['new', 'used'])('leaves connections to the application while readers wait for a %s key', async (kind) => {
    if (kind === 'used') await createLocks().run('a', EXCLUSIVE, () => write('a'));
    const section = new CriticalSection();
    const old = createLocks().run('a', EXCLUSIVE, () => section.run());
    await until('the old holder is in its body', () => section.entryCount === 1);
    await backend.expire('a');
    const client = await mongoose.createConnection(server.url, { maxPoolSize: 2, monitorCommands: true }).asPromise();
    const commands: string[] = [];
    client.getClient().on('commandStarted', ({ commandName }) => commands.push(commandName));
    const count = (name: string): number => commands.filter((command) => command === name).length;
    const locks = createLocks({}, client);
    const readers = Promise.all([1, 2].map(() => locks.run('a', SHARED, async () => undefined)));
    try {
      await until('the readers try again', () => count('findAndModify') > 4);
      expect(await client.collection('notes').countDocuments({ text: 'b' })).toBe(0);
    } finally {
      section.open();
      await Promise.all([old, readers]);
      await client.close();
    }
    expect(count('insert')).toBe(2);
  });

  it('limits the wait for a majority outside a transaction', async () => {
    await createLocks().run('a', SHARED, () => write('a'));
    expect(writesOutsideTransactions.length).toBeGreaterThanOrEqual(3);
    for (const { writeConcern } of writesOutsideTransactions) {
      expect(writeConcern).toMatchObject({ w: 'majority', wtimeout: 10_000 });
    }
  });

  it('gives a reader more time after a majority was too slow', async () => {
    await failNext('findAndModify', { writeConcernError: { code: 50, errmsg: 'operation exceeded time limit' } });
    await createLocks().run('a', SHARED, () => write('a'));
    expect(writesOutsideTransactions.map(({ maxTimeMS }) => maxTimeMS)).toContain(500);
  });

  it("throws the body's error without waiting for the deletion of the tickets", async () => {
    const failPoint = { configureFailPoint: 'hangDuringBatchRemove' };
    let error: unknown;
    const call = captureError(
      createLocks().run('a', SHARED, async () => {
        await server.admin.command({ ...failPoint, mode: 'alwaysOn' });
        throw new Error('declined');
      }),
    ).then((result) => (error = result));
    try {
      await until('the call has failed', () => error !== undefined);
    } finally {
      await server.admin.command({ ...failPoint, mode: 'off' });
    }
    expect(await call).toMatchObject({ message: 'declined' });
    await untilNoTicketIsLeft();
  });

  it('commits with a majority, whatever the URL says', async () => {
    await createLocks().run('a', EXCLUSIVE, () => write('a'));
    expect(commits).toMatchObject([{ writeConcern: { w: 'majority', j: true } }]);
  });

  const ORDERS = [
    ['writer', 'writer', EXCLUSIVE, EXCLUSIVE],
    ['writer', 'reader', EXCLUSIVE, SHARED],
    ['reader', 'writer', SHARED, EXCLUSIVE],
  ] as const;

  it.each(ORDERS)('refuses a late %s after the next %s', async (_late, _next, lateOptions, nextOptions) => {
    // The fence must exist, or the first transaction of a reader would be the one that inserts it.
    await createLocks().run('a', EXCLUSIVE, async () => undefined);
    const body = jest.fn(() => write('late'));
    pauseBeforeTransaction('a', () => runDetached(() => createLocks().run('a', nextOptions, () => write('next'))));
    await expect(createLocks().run('a', lateOptions, body)).rejects.toMatchObject(FENCED);
    expect(body).not.toHaveBeenCalled();
    expect(await readCommitted()).toEqual(['next']);
  });

  it('refuses a reader that was overtaken before it created its ticket', async () => {
    const lock = await createLocks().acquire('a', { mode: 'shared' });
    await backend.expire('a');
    await createLocks().run('a', EXCLUSIVE, () => write('next'));
    await expect(
      fromTransactionHost(host, { database: connection }).run(lock, () => write('late')),
    ).rejects.toMatchObject(FENCED);
    await untilNoTicketIsLeft();
  });

  it.each(ORDERS)('makes the open transaction of a %s delay the next %s', async (_old, _next, oldOptions, options) => {
    const section = new CriticalSection();
    const old = createLocks().run('a', oldOptions, () => write('old').then(() => section.run()));
    await until('the old holder is in its body', () => section.entryCount === 1);
    await backend.expire('a');
    const next = createLocks().run('a', options, () => write('next').then(() => section.run()));
    // A transaction fails at a conflict, but the server repeats a single write.
    const blocked = { currentOp: 1, 'command.findAndModify': fences.collectionName, writeConflicts: { $gt: 0 } };
    await until(
      'the next holder waits, or has entered',
      async () =>
        section.entryCount > 1 || writeConflictCount > 0 || (await server.admin.command(blocked))['inprog'].length > 0,
    );
    section.open();
    await Promise.all([old, next]);
    expect(section.maxConcurrent).toBe(1);
    expect(await readCommitted()).toEqual(['next', 'old']);
  });

  it('stops waiting for an open transaction when the lock is lost', async () => {
    const section = new CriticalSection();
    const old = createLocks().run('a', EXCLUSIVE, () => section.run());
    await until('the old holder is in its body', () => section.entryCount === 1);
    await backend.expire('a');
    const next = captureError(createLocks().run('a', EXCLUSIVE, () => section.run()));
    await until('the next holder waits', () => writeConflictCount > 0);
    await backend.revoke('a');
    expect(await next).toMatchObject({ code: 'LOCK_LOST' });
    section.open();
    await old;
    expect(section.entryCount).toBe(1);
  });

  it('lets ten readers overlap, and leaves no ticket', async () => {
    const section = new CriticalSection();
    const replicas = [createLocks(), createLocks()];
    const calls = replicas.flatMap((locks) =>
      Array.from({ length: 5 }, () => locks.run('a', SHARED, () => section.run())),
    );
    await until('all readers are in their bodies', () => section.activeCount === 10);
    section.open();
    await Promise.all(calls);
    expect(await countTickets()).toBe(0);
  });

  it('leaves the tickets of other keys alone', async () => {
    const writeOthers = (): Promise<void> => createLocks().run(['a', 'b:1', 'c'], EXCLUSIVE, () => write('others'));
    jest.spyOn(connection, 'transaction').mockImplementationOnce(async (body, options) => {
      await runDetached(writeOthers);
      return connection.transaction(body, options);
    });
    await createLocks().run('b', SHARED, () => write('b'));
    expect(await readCommitted()).toEqual(['b', 'others']);
  });

  it('refuses a lock on several keys if one of them has a later holder', async () => {
    const body = jest.fn(() => write('late'));
    pauseBeforeTransaction('b', () => runDetached(() => createLocks().run('b', EXCLUSIVE, () => write('next'))));
    await expect(createLocks().run(['a', 'b'], EXCLUSIVE, body)).rejects.toMatchObject(FENCED);
    expect(body).not.toHaveBeenCalled();
    expect(await fences.distinct('_id')).toEqual(['b']);
  });

  it.each([EXCLUSIVE, SHARED])('has the time of its last use, so that old ones can be deleted, %j', async (options) => {
    const locks = createLocks();
    const use = (key: string): Promise<string> => locks.run(key, options, () => 'done');
    const getDaysAgo = (days: number): Date => new Date(Date.now() - days * 86_400_000);
    for (const key of ['old', 'used']) await use(key);
    await fences.updateMany({}, { $set: { updatedAt: getDaysAgo(31) } });
    for (const key of ['new', 'used']) await use(key);
    await fences.deleteMany({ updatedAt: { $lt: getDaysAgo(30) } });
    expect(await fences.distinct('_id')).toEqual(['new', 'used']);
    expect(await use('old')).toBe('done');
  });

  it('uses the collection of the options', async () => {
    await createLocks({ collection: 'fences' }).run('a', EXCLUSIVE, () => write('a'));
    expect(await server.client.db().collection('fences').distinct('_id')).toEqual(['a']);
  });
});

describe('the transaction', () => {
  it('is joined by a reentrant call', async () => {
    const locks = createLocks();
    await locks.run('a', EXCLUSIVE, async () => {
      await locks.run('a', { ...EXCLUSIVE, reentrant: true }, () => write('inner'));
      expect(await readCommitted()).toEqual([]);
    });
    expect(commits).toHaveLength(1);
    expect(await readCommitted()).toEqual(['inner']);
  });
});

describe('configuration errors', () => {
  it('refuses a missing database at once, and the options of SQL', () => {
    expect(() => fromTransactionHost(host)).toThrow('write fromTransactionHost(txHost, { database })');
    expect(() => fromTransactionHost(host, { database: connection, retries: 1 })).toThrow(/unknown option "retries"/);
  });

  it('refuses what is no database, unless the lock is that of a test double', async () => {
    const transactions = fromTransactionHost(host, { database: connection.getClient() as never });
    const call = new LockManager({ backend: new MemoryBackend(), transactions }).run('a', EXCLUSIVE, () => write('a'));
    await expect(call).rejects.toThrow(LockConfigError);
    expect(await new LockManager({ backend, transactions }).run('a', EXCLUSIVE, () => 'ran')).toBe('ran');
  });

  it('refuses a host that opens no transaction', async () => {
    jest.spyOn(connection, 'transaction').mockImplementationOnce(async (body) => body(await connection.startSession()));
    await expect(createLocks().run('a', EXCLUSIVE, () => write('a'))).rejects.toThrow(/has opened no transaction/);
  });

  it('names the rights that the user lacks, and tries again at the next call', async () => {
    const locks = createLocks();
    await failNext('create', { errorCode: 13 });
    await expect(locks.run('a', EXCLUSIVE, () => write('a'))).rejects.toThrow(/Grant it the role readWrite/);
    await locks.run('a', EXCLUSIVE, () => write('b'));
    expect(await readCommitted()).toEqual(['b']);
  });

  it('refuses a standalone server', async () => {
    const standalone = await startMongoDb({ standalone: true });
    const client = mongoose.createConnection(standalone.url);
    try {
      await expect(createLocks({}, client).run('a', EXCLUSIVE, () => write('a'))).rejects.toThrow(/--replSet/);
    } finally {
      await client.close();
      await standalone.stop();
    }
  });
});
