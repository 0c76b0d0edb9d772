import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it } from '@jest/globals';
import { openStore, server } from '../../support/backends/postgres-setup.js';
import { afterTest, watchKey } from '../../support/backends/store-setup.js';
import { until } from '../../support/time/until.js';

it('probes its listening connection only when no other notification has arrived for seconds', async () => {
  const store = openStore();
  await store.read('key');
  watchKey(store, 'key');
  const listen = await until('the store listens', async () => {
    const sql = "SELECT query FROM pg_stat_activity WHERE query LIKE 'LISTEN%'";
    return (await server.admin.query<{ query: string }>(sql)).rows[0]?.query;
  });
  const observer = await server.admin.connect();
  afterTest(() => observer.release(true));
  let probes = 0;
  observer.on('notification', ({ payload }) => (probes += Number(payload === 'probe')));
  await observer.query(listen);
  await until('the store has sent a probe', () => probes > 0);

  const probesBefore = probes;
  for (let sent = 0; sent < 70; sent += 1) {
    await observer.query(`${listen.replace('LISTEN', 'NOTIFY')}, 'other'`);
    await sleep(100);
  }

  expect(probes).toBe(probesBefore);
  await until('the store probes again', () => probes > probesBefore);
});
