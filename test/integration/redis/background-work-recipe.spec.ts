import { once } from 'node:events';
import { request } from 'node:http';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import type { INestApplication } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { LockModule, LockService } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { ImporterService } from '../../../docs/snippets/background-work/importer.service.js';
import { ImportsController } from '../../../docs/snippets/background-work/imports.controller.js';
import { closeApp, CriticalSection, LogCollector } from '../../support/applications/apps.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

/** No limit is reached on a slow machine. */
const LIMITS = { drainMs: 120_000, leaseMs: 120_000, backendTimeoutMs: 120_000 };

describe('docs/recipes/background-work.md with two replicas', () => {
  let redis: RedisServer;
  let log: LogCollector;
  let leaving: INestApplication;
  let staying: INestApplication;
  /** The imports that have ended, and the closing of the database of a replica, in their order. */
  let steps: string[];
  let work: (account: number) => Promise<unknown>;

  async function startReplica(): Promise<INestApplication> {
    const importer = {
      async importContacts(account: number): Promise<void> {
        await work(account);
        steps.push(`imported ${account}`);
      },
      onModuleDestroy: () => void steps.push('database closed'),
    };
    const backend = new RedisBackend({ url: redis.url, onWarning: () => undefined });
    const builder = Test.createTestingModule({
      imports: [LockModule.forRoot({ backend, ...LIMITS })],
      controllers: [ImportsController],
      providers: [{ provide: ImporterService, useValue: importer }],
    });
    const app = (await builder.setLogger(log).compile()).createNestApplication();
    await app.listen(0, '127.0.0.1');
    return app;
  }

  async function post(app: INestApplication, account: number): Promise<number | undefined> {
    const sent = request(`${await app.getUrl()}/accounts/${account}/import`, { method: 'POST', agent: false });
    const [response] = await once(sent.end(), 'response');
    return response.resume().statusCode;
  }

  const isFree = async (key: string) => (await staying.get(LockService).inspect(key)).holders.length === 0;

  beforeAll(async () => {
    redis = await startRedisServer();
  });
  afterAll(() => redis?.stop());
  beforeEach(async () => {
    [log, steps] = [new LogCollector(), []];
    [leaving, staying] = [await startReplica(), await startReplica()];
  });
  afterEach(() => Promise.all([leaving, staying].map(closeApp)));

  it('responds with 202 while the import runs, and with 423 to a second request', async () => {
    const section = new CriticalSection();
    work = () => section.run();
    expect([await post(leaving, 1), await post(leaving, 1), await post(staying, 1)]).toEqual([202, 423, 423]);
    section.open();
    await until('the key is free', () => isFree('import:1'));
    expect([steps, log.errors]).toEqual([['imported 1'], []]);
  });

  it('logs the error of an import, and accepts the next request', async () => {
    const error = new Error('the file is damaged');
    work = () => Promise.reject(error);
    expect(await post(leaving, 2)).toBe(202);
    await until('the error is logged', () => log.errors.length > 0);
    expect(log.errors).toEqual([error]);
    expect(await post(staying, 2)).toBe(202);
  });

  it('finishes a running import in a shutdown, and refuses one that is requested during it', async () => {
    const section = new CriticalSection();
    work = () => section.run();
    expect(await post(leaving, 3)).toBe(202);
    const closed = leaving.close();
    await until('the shutdown has begun', () => leaving.get(LockService).isClosing);
    const statuses = [await post(leaving, 4), await post(staying, 3)];
    section.open();
    await closed;
    expect(statuses).toEqual([503, 423]);
    expect(steps).toEqual(['imported 3', 'database closed']);
    expect([await isFree('import:3'), log.warnings, log.errors]).toEqual([true, [], []]);
  });
});
