// own-transaction-suite.mjs tests the warning with each ORM. These are its rules, with TypeORM.
import { AsyncLocalStorage } from 'node:async_hooks';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { LockManager } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { TestingBackend } from 'nestjs-locked/testing';
import { fence, fenceTableSql } from 'nestjs-locked/transactions';
import { DataSource, type EntityManager } from 'typeorm';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';

let postgres: PostgresServer;
let dataSource: DataSource;
let locks: LockManager;
let warnings: string[];

beforeAll(async () => {
  postgres = await startPostgres();
  await postgres.admin.query(fenceTableSql('postgres'));
  dataSource = await new DataSource({ type: 'postgres', url: postgres.url }).initialize();
});
afterAll(async () => {
  await dataSource?.destroy();
  await postgres?.stop();
});
beforeEach(async () => {
  await postgres.admin.query('DELETE FROM nestjs_locked_fences');
  locks = new LockManager({ backend: new MemoryBackend() });
  warnings = [];
  jest.spyOn(process, 'emitWarning').mockImplementation((warning) => void warnings.push(String(warning)));
});
afterEach(async () => {
  jest.restoreAllMocks();
  await locks.close();
});

const inTransaction = <T>(body: (manager: EntityManager) => Promise<T>): Promise<T> => dataSource.transaction(body);
const fenceNewTransaction = (): Promise<void> => inTransaction((manager) => fence(manager));

/** Returns an object that stands for the result of `resolve`, like the one of `@InjectTransaction()`. */
function createProxy(resolve: () => EntityManager): EntityManager {
  const get = (_: object, name: string | symbol): unknown => {
    const value: unknown = Reflect.get(resolve(), name);
    return typeof value === 'function' ? value.bind(resolve()) : value;
  };
  return new Proxy<EntityManager>(dataSource.manager, { get });
}

describe('a key that is released before its fenced transaction ends', () => {
  it('causes a warning with the operation, the key and the remedy', async () => {
    await inTransaction((manager) => locks.run('a', { operation: 'Payments.pay' }, () => fence(manager)));
    expect(warnings).toEqual([expect.stringMatching(/^Payments\.pay: Lock "a" was released .* reentrant: true/)]);
  });

  it('is named if a nested call has added it to the key of its caller', async () => {
    await locks.run('a', () =>
      inTransaction((manager) => locks.run(['a', 'b'], { reentrant: true }, () => fence(manager))),
    );
    expect(warnings).toEqual([expect.stringMatching(/^Lock "b"/)]);
  });

  it('is noticed after an earlier transaction of its lock has ended', async () => {
    await inTransaction((manager) => locks.run('a', () => fenceNewTransaction().then(() => fence(manager))));
    expect(warnings).toHaveLength(1);
  });

  it('causes at most 100 warnings, if the name of the operation has an ID', async () => {
    await inTransaction(async (manager) => {
      for (let id = 0; id < 101; id += 1) await locks.run('a', { operation: `pay ${id}` }, () => fence(manager));
    });
    expect(warnings).toHaveLength(100);
  });

  it('is released although the object of the transaction throws', async () => {
    let isUsable = true;
    await inTransaction(async (manager) => {
      const proxy = createProxy(() => {
        if (!isUsable) throw new Error('outside of its context');
        return manager;
      });
      await locks.run('a', () => fence(proxy).then(() => (isUsable = false)));
    });
    expect(await locks.run('a', { waitMs: 0 }, () => 'free')).toBe('free');
  });
});

describe('no warning is caused by', () => {
  afterEach(() => expect(warnings).toEqual([]));

  it('a reentrant call in the transaction of the holder', async () => {
    await locks.run('a', () => inTransaction((manager) => locks.run('a', { reentrant: true }, () => fence(manager))));
  });

  it('a transaction whose connection the database has ended', async () => {
    const call = locks.run('a', () =>
      inTransaction(async (manager) => {
        await fence(manager);
        const [{ pid }] = await manager.query('SELECT pg_backend_pid() AS pid');
        await postgres.admin.query('SELECT pg_terminate_backend($1, 60000)', [pid]);
        await manager.query('SELECT 1');
      }),
    );
    await expect(call).rejects.toThrow();
  });

  it('a lock that is lost during its transaction', async () => {
    const call = locks.run('a', (lock) =>
      inTransaction(async (manager) => {
        await fence(manager);
        const isLost = new Promise((resolve) => lock.signal.addEventListener('abort', resolve));
        await locks.forceRelease('a', { claim: (await locks.inspect('a')).holders[0]!.claim });
        await isLost;
      }),
    );
    await expect(call).rejects.toMatchObject({ code: 'LOCK_LOST' });
  });

  it('a proxy that stands for another transaction in the context of the caller', async () => {
    const storage = new AsyncLocalStorage<EntityManager>();
    const proxy = createProxy(() => storage.getStore()!);
    const inNewTransaction = (body: () => Promise<void>) => inTransaction((manager) => storage.run(manager, body));
    await inNewTransaction(() => locks.run('a', () => inNewTransaction(() => fence(proxy))));
  });

  it('a test that runs in one transaction', async () => {
    const testLocks = new LockManager({ backend: new TestingBackend() });
    await inTransaction((manager) => testLocks.run('a', () => fence(manager)));
    await testLocks.close();
  });
});
