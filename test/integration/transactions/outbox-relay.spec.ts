import { once } from 'node:events';
import { expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { LeaderElection, type Lock, LockModule, LockService } from 'nestjs-locked';
import { fenceTableSql } from 'nestjs-locked/transactions';
import { closeApp, LogCollector, startApp } from '../../support/applications/apps.js';
import { runFenced } from '../../support/applications/run-fenced.js';
import { openBackend } from '../../support/backends/backend-address.js';
import { until } from '../../support/time/until.js';
import { describeDatabases } from './databases.js';

describeDatabases('a relay on two replicas', (getDatabase, getUrl) => {
  it('sends each message once through ten rolling restarts', async () => {
    const database = getDatabase();
    const ids = Array.from({ length: 11 }, (_, index) => index);
    await database.query(fenceTableSql(database.dialect));
    await database.query('CREATE TABLE outbox (id int)');
    await database.query(`INSERT INTO outbox VALUES ${ids.map((id) => `(${id})`).join()}`);
    const sent: number[] = [];

    /** Each shutdown begins after a message was sent, and before it is marked. The two hooks take turns to mark it. */
    @Injectable()
    @LeaderElection('outbox')
    class Relay {
      async onLeadershipAcquired({ signal }: Lock): Promise<void> {
        const [row] = await database.query('SELECT min(id) AS id FROM outbox');
        sent.push(Number(row?.['id']));
        await once(signal, 'abort');
        if (sent.length % 2 === 0) await this.mark();
      }

      async onLeadershipLost(): Promise<void> {
        if (sent.length % 2 === 1) await this.mark();
      }

      private mark(): Promise<unknown> {
        return runFenced(database, {}, () => database.query(`DELETE FROM outbox WHERE id = ${sent.at(-1)}`));
      }
    }

    const log = new LogCollector();
    const start = async () => {
      const kind = database.dialect === 'postgres' ? 'postgres' : 'mysql';
      const backend = await openBackend({ kind, port: Number(new URL(getUrl()).port) }, 30_000);
      return startApp({ imports: [LockModule.forRoot({ backend, drainMs: 60_000 })], providers: [Relay] }, log);
    };
    let leader = await start();
    await until('a message is sent', () => sent.length === 1);
    for (let restarts = 1; restarts <= 10; restarts += 1) {
      const next = await start();
      await until('it competes', async () => (await next.get(LockService).inspect('outbox')).waiters.length === 1);
      await closeApp(leader);
      await until('the next message is sent', () => sent.length > restarts);
      leader = next;
    }
    await closeApp(leader);
    expect([sent, await database.query('SELECT * FROM outbox'), log.errors]).toEqual([ids, [], []]);
  });
});
