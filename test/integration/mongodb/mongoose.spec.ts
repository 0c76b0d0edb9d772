import { AsyncLocalStorage } from 'node:async_hooks';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import type { Collection } from 'mongodb';
import { type Connection, type Model, Mongoose } from 'mongoose';
import { LockConfigError, LockManager } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import { fence, type MongoFenceOptions } from 'nestjs-locked/transactions';
import { captureError, CriticalSection } from '../../support/applications/apps.js';
import { createMongooseHost } from '../../support/applications/create-transaction-host.js';
import { type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import { until } from '../../support/time/until.js';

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

beforeAll(async () => {
  server = await startMongoDb();
  // The fence must work with these options, which each transaction overrides.
  const url = `${server.url}&w=0&readPreference=secondary`;
  connection = await mongoose.createConnection(url, { monitorCommands: true, autoCreate: false }).asPromise();
  connection.getClient().on('commandFailed', ({ failure }) => {
    if (Reflect.get(failure, 'codeName') === 'WriteConflict') writeConflictCount += 1;
  });
  connection.getClient().on('commandStarted', ({ commandName, command }) => {
    if (commandName === 'commitTransaction') commits.push(command);
  });
  host = createMongooseHost(connection);
  notes = connection.model('Note', new mongoose.Schema({ text: { type: String, required: true } }));
  await server.client.db().createCollection('notes');
  fences = await server.client.db().createCollection('nestjs_locked_fences');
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
  await Promise.all([fences.deleteMany(), server.client.db().collection('notes').deleteMany()]);
});

afterEach(async () => {
  jest.restoreAllMocks();
  await Promise.all(managers.map((manager) => manager.close()));
});

/** Returns the locks of one more replica. */
function createLocks(): LockManager {
  // With the long lease, a holder does not notice `backend.expire`, like a process that is paused.
  const manager = new LockManager({ backend, waitMs: 120_000, leaseMs: 600_000 });
  managers.push(manager);
  return manager;
}

/** Runs `body` on one more replica, under a lock and in a fenced transaction. */
function runFenced<T>(
  keys: string | string[],
  body: () => Promise<T>,
  options?: Partial<MongoFenceOptions>,
): Promise<T> {
  return createLocks().run(keys, { onLost: 'ignore' }, () => transact(body, options));
}

function transact<T>(body: () => Promise<T>, options?: Partial<MongoFenceOptions>): Promise<T> {
  return host.withTransaction(DURABLE, async () => {
    await fence(host.tx, { database: connection, ...options });
    return body();
  });
}

async function write(text: string): Promise<void> {
  await notes.create([{ text }], { session: host.tx });
}

async function readCommitted(): Promise<unknown[]> {
  return server.client.db().collection('notes').distinct('text');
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
  it('runs the body again after a write conflict, as without the lock', async () => {
    const control = await createConflictingBody();
    await host.withTransaction(DURABLE, control);
    await server.client.db().collection('notes').deleteMany();
    const body = await createConflictingBody();
    await runFenced('a', body);
    expect([control.mock.calls.length, body.mock.calls.length]).toEqual([2, 2]);
    expect(await readCommitted()).toEqual(['inside']);
  });

  it('runs the body again after a transient error of the commit', async () => {
    let runs = 0;
    await failNext('commitTransaction', { errorCode: 112 });
    await runFenced('a', () => write(`run ${++runs}`));
    expect(await readCommitted()).toEqual(['run 2']);
  });

  it('runs the body again if it has caught the error that aborted the transaction', async () => {
    const body = await createConflictingBody();
    await runFenced('a', () => body().catch(() => undefined));
    expect(await readCommitted()).toEqual(['inside']);
  });

  it('does not run the body again if a later holder has come between the runs', async () => {
    const body = jest.fn(async () => {
      await server.admin.command({ killSessions: [host.tx?.id] });
      await backend.expire('a');
      await runDetached(() => runFenced('a', () => write('next')));
      await write('late');
    });
    await expect(runFenced('a', body)).rejects.toMatchObject(FENCED);
    expect(body).toHaveBeenCalledTimes(1);
    expect(await readCommitted()).toEqual(['next']);
  });

  it('repeats only the commit if its result is unknown', async () => {
    const body = jest.fn(() => write('a'));
    await failNext('commitTransaction', { closeConnection: true });
    await runFenced('a', body);
    expect(body).toHaveBeenCalledTimes(1);
    expect(commits).toHaveLength(2);
    expect(await readCommitted()).toEqual(['a']);
  });

  it('does not retry other errors, and rolls back', async () => {
    const error = new Error('declined');
    const body = jest.fn(() => write('a').then(() => Promise.reject(error)));
    await expect(runFenced('a', body)).rejects.toBe(error);
    expect(body).toHaveBeenCalledTimes(1);
    expect(await readCommitted()).toEqual([]);
  });
});

describe('the fence', () => {
  it('refuses a late holder after the next one', async () => {
    const body = jest.fn(() => write('late'));
    pauseBeforeTransaction('a', () => runDetached(() => runFenced('a', () => write('next'))));
    await expect(runFenced('a', body)).rejects.toMatchObject(FENCED);
    expect(body).not.toHaveBeenCalled();
    expect(await readCommitted()).toEqual(['next']);
  });

  it('makes the open transaction of a lost holder delay the next holder', async () => {
    const section = new CriticalSection();
    const old = runFenced('a', () => write('old').then(() => section.run()));
    await until('the old holder is in its body', () => section.entryCount === 1);
    await backend.expire('a');
    const next = runFenced('a', () => write('next').then(() => section.run()));
    await until('the next holder waits, or has entered', () => section.entryCount > 1 || writeConflictCount > 0);
    section.open();
    await Promise.all([old, next]);
    expect(section.maxConcurrent).toBe(1);
    expect(await readCommitted()).toEqual(['next', 'old']);
  });

  it('stops waiting for an open transaction when the lock is lost', async () => {
    const section = new CriticalSection();
    const old = runFenced('a', () => section.run());
    await until('the old holder is in its body', () => section.entryCount === 1);
    await backend.expire('a');
    const next = captureError(runFenced('a', () => section.run()));
    await until('the next holder waits', () => writeConflictCount > 0);
    await backend.revoke('a');
    expect(await next).toMatchObject({ code: 'LOCK_LOST' });
    section.open();
    await old;
    expect(section.entryCount).toBe(1);
  });

  it('refuses a lock on several keys if one of them has a later holder', async () => {
    const body = jest.fn(() => write('late'));
    pauseBeforeTransaction('b', () => runDetached(() => runFenced('b', () => write('next'))));
    await expect(runFenced(['a', 'b'], body)).rejects.toMatchObject(FENCED);
    expect(body).not.toHaveBeenCalled();
    expect(await fences.distinct('_id')).toEqual(['b']);
  });

  it('has the time of its last use, so that old ones can be deleted', async () => {
    const use = (key: string): Promise<string> => runFenced(key, async () => 'done');
    const getDaysAgo = (days: number): Date => new Date(Date.now() - days * 86_400_000);
    for (const key of ['old', 'used']) await use(key);
    await fences.updateMany({}, { $set: { updatedAt: getDaysAgo(31) } });
    for (const key of ['new', 'used']) await use(key);
    await fences.deleteMany({ updatedAt: { $lt: getDaysAgo(30) } });
    expect(await fences.distinct('_id')).toEqual(['new', 'used']);
    expect(await use('old')).toBe('done');
  });

  it('uses the collection of the options', async () => {
    await server.client.db().createCollection('fences');
    await runFenced('a', () => write('a'), { collection: 'fences' });
    expect(await server.client.db().collection('fences').distinct('_id')).toEqual(['a']);
  });
});

describe('the transaction', () => {
  it('may be fenced again by a reentrant call that joins it', async () => {
    const locks = createLocks();
    await locks.run('a', () =>
      transact(async () => {
        await locks.run('a', { reentrant: true }, () =>
          fence(host.tx, { database: connection }).then(() => write('inner')),
        );
        expect(await readCommitted()).toEqual([]);
      }),
    );
    expect(commits).toHaveLength(1);
    expect(await readCommitted()).toEqual(['inner']);
  });
});

describe('configuration errors', () => {
  it.each<[string, () => object, string]>([
    ['a missing database', () => ({ database: undefined }), 'Write fence(session, { database })'],
    ['what is no database', () => ({ database: connection.getClient() }), 'Write fence(session, { database })'],
    ['the options of SQL', () => ({ table: 'fences' }), 'unknown option "table"'],
    ['a missing collection', () => ({ collection: 'missing' }), 'db.createCollection("missing")'],
  ])('refuses %s', async (_name, getOptions, message) => {
    const call = runFenced('a', () => write('a'), getOptions());
    await expect(call).rejects.toThrow(LockConfigError);
    await expect(call).rejects.toThrow(message);
    expect(await readCommitted()).toEqual([]);
  });

  it('refuses a host that opens no transaction', async () => {
    jest.spyOn(connection, 'transaction').mockImplementationOnce(async (body) => body(await connection.startSession()));
    await expect(runFenced('a', () => write('a'))).rejects.toThrow('needs an open transaction');
  });
});
