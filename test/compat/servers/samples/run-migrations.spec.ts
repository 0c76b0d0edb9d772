import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, it } from '@jest/globals';
import { Injectable, Module, type OnModuleInit } from '@nestjs/common';
import { NestFactory } from '@nestjs/core';
import { LockManager, LockModule, LockService } from 'nestjs-locked';
import { PostgresBackend } from 'nestjs-locked/postgres';
import { Client } from 'pg';
import { TestProcess } from '../../../support/processes/test-process.js';
import { ROOT } from '../../../support/repository/source.js';
import { findFreePort } from '../../../support/servers/free-port.js';
import { type PostgresServer, startPostgres } from '../../../support/servers/postgres-server.js';
import { NonRetryableError, until } from '../../../support/time/until.js';

class Replica extends TestProcess {
  constructor(
    databaseUrl: string,
    private readonly port: number,
  ) {
    const env = { DATABASE_URL: databaseUrl, PORT: String(port) };
    super(join(ROOT, 'docs/snippets/run-migrations/main.ts'), [], { env });
  }

  /** Waits until the replica serves requests. Fails with its output if it ends or does not start. */
  async untilServing(): Promise<void> {
    await until('the replica serves', async () => {
      if (await this.isServing()) return true;
      const output = this.lines.join('\n');
      throw this.isAlive ? new Error(output) : new NonRetryableError(output);
    });
  }

  isServing(): Promise<boolean> {
    return fetch(`http://127.0.0.1:${this.port}`).then(
      () => true,
      () => false,
    );
  }
}

describe('the recipe "Running migrations at startup"', () => {
  const replicas: Replica[] = [];
  let postgres: PostgresServer;
  let locks: LockManager;
  /** Creates the table of the migration in an open transaction, which makes the migration wait. */
  let blocker: Client;

  beforeAll(async () => {
    postgres = await startPostgres();
    locks = new LockManager({ backend: createBackend() });
    blocker = new Client(postgres.url);
    await blocker.connect();
  });
  afterEach(async () => {
    await Promise.all(replicas.splice(0).map((replica) => replica.stop()));
    await blocker.query('ROLLBACK; DROP TABLE IF EXISTS users, migrations');
  });
  afterAll(async () => {
    await blocker?.end();
    await locks?.close();
    await postgres?.stop();
  });

  it('migrates once, and no replica serves requests before that', async () => {
    await blocker.query('BEGIN; CREATE TABLE users ()');
    await Promise.all([startReplica(), startReplica()]);
    await untilBlocked();
    await until('the other replica waits', async () => (await locks.inspect('migrations')).waiters.length === 1);
    for (const replica of replicas) expect(await replica.isServing()).toBe(false);

    await blocker.query('ROLLBACK');
    for (const replica of replicas) await replica.untilServing();
    expect(await countMigrations()).toBe(1);
  });

  it('migrates on the next replica after a crash', async () => {
    await blocker.query('BEGIN; CREATE TABLE users ()');
    const crashing = await startReplica();
    await untilBlocked();
    await crashing.stop('SIGKILL');
    await blocker.query('ROLLBACK');
    // This saves the time until the lock expires.
    for (const { claim } of (await locks.inspect('migrations')).holders)
      await locks.forceRelease('migrations', { claim });

    const next = await startReplica();
    await next.untilServing();
    expect(await countMigrations()).toBe(1);
  });

  it('releases the lock and exits if a migration fails', async () => {
    await blocker.query('CREATE TABLE users ()');
    const replica = await startReplica();
    await until('the replica has exited', () => !replica.isAlive);
    await until('the error is logged', () => replica.lines.join().includes('relation "users" already exists'));
    expect((await locks.inspect('migrations')).holders).toEqual([]);
    expect(await countMigrations()).toBe(0);
  });

  it('can lock in onModuleInit, but the hooks of other providers do not wait for that', async () => {
    const events: string[] = [];
    @Injectable()
    class MigrationsService implements OnModuleInit {
      constructor(private readonly lockService: LockService) {}

      async onModuleInit(): Promise<void> {
        await this.lockService.run('migrations', async () => events.push('migration'));
      }
    }
    @Injectable()
    class UsersService implements OnModuleInit {
      onModuleInit(): void {
        events.push('other hook');
      }
    }
    @Module({ providers: [UsersService] })
    class UsersModule {}
    @Module({
      imports: [LockModule.forRoot({ backend: createBackend() }), UsersModule],
      providers: [MigrationsService],
    })
    class AppModule {}

    const app = await NestFactory.create(AppModule, { logger: false });
    try {
      await app.get(LockService).run('migrations', async () => events.push('main.ts'));
      await app.listen(0, '127.0.0.1');
      expect(events).toEqual(['main.ts', 'other hook', 'migration']);
    } finally {
      await app.close();
    }
  });

  function createBackend(): PostgresBackend {
    return new PostgresBackend({ url: postgres.url, createTable: true });
  }

  async function startReplica(): Promise<Replica> {
    const replica = new Replica(postgres.url, await findFreePort());
    replicas.push(replica);
    return replica;
  }

  async function untilBlocked(): Promise<void> {
    const sql = `SELECT FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE 'CREATE TABLE users%'`;
    await until('the migration has begun', async () => (await postgres.admin.query(sql)).rowCount === 1);
  }

  async function countMigrations(): Promise<number | null> {
    return (await postgres.admin.query('SELECT FROM migrations')).rowCount;
  }
});
