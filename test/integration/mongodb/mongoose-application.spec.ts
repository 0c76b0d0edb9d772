import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { LockManager } from 'nestjs-locked';
import { MongoBackend } from 'nestjs-locked/mongodb';
import { TestProcess } from '../../support/processes/test-process.js';
import { type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import { NonRetryableError, until } from '../../support/time/until.js';

describe('a Mongoose application on two replicas', () => {
  let server: MongoDbServer;
  let replicas: TestProcess[] = [];
  let urls: string[];

  beforeAll(async () => {
    server = await startMongoDb();
    const program = join(import.meta.dirname, 'mongoose-application.process.ts');
    replicas = [1, 2].map(() => new TestProcess(program, [], { env: { MONGODB_URL: server.url } }));
    urls = await Promise.all(replicas.map(untilListening));
  });

  afterAll(async () => {
    await Promise.all(replicas.map((replica) => replica.stop()));
    await server.stop();
  });

  async function post(replica: number, path: string): Promise<number> {
    return (await fetch(`${urls[replica]}/${path}`, { method: 'POST' })).status;
  }

  it('loses no concurrent deposit', async () => {
    const wallets = server.client.db().collection<{ _id: number; balance: number }>('wallets');
    await wallets.insertOne({ _id: 1, balance: 0 });
    const calls = Array.from({ length: 20 }, (_, index) => post(index % 2, 'deposit/1'));
    expect(new Set(await Promise.all(calls))).toEqual(new Set([201]));
    expect(await wallets.findOne()).toMatchObject({ balance: 20 });
  });

  it('runs each tick of a job once', async () => {
    const getTicks = (): string[] => replicas.flatMap(({ lines }) => lines.filter((line) => line.startsWith('tick')));
    await until('three ticks have run', () => getTicks().length >= 3);
    expect(getTicks()).toEqual([...new Set(getTicks())]);
  });

  it('leaves a held lock to expire at SIGTERM, and logs that, although MongooseModule closes the connection', async () => {
    const locks = new LockManager({ backend: new MongoBackend({ client: server.client }) });
    try {
      expect(await post(0, 'hold')).toBe(201);
      expect((await locks.inspect('held')).holders).toHaveLength(1);
      await Promise.all(replicas.map((replica) => replica.stop('SIGTERM')));
      expect((await locks.inspect('held')).holders).toHaveLength(1);
      expect(replicas[0]!.lines.join()).toContain('they are lost: "held"');
    } finally {
      await locks.close();
    }
  });
});

function untilListening(replica: TestProcess): Promise<string> {
  return until('the replica listens', () => {
    if (!replica.isAlive) throw new NonRetryableError(replica.lines.join('\n'));
    return replica.lines.find((line) => line.startsWith('http://'));
  });
}
