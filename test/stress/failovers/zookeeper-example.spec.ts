import { expect, it } from '@jest/globals';
import { LockService } from 'nestjs-locked';
import { AppModule } from '../../../docs/snippets/zookeeper/app.module.js';
import { withApplication } from '../../support/repository/documentation.js';
import { startZooKeeperServer } from '../../support/servers/zookeeper-server.js';
import { runUntilKilled } from './run-until-killed.js';

it('with the example of docs/backends/zookeeper.md, a killed holder fails no other call', async () => {
  // The tick of zoo_sample.cfg, with which the server allows sessions of up to 40 s.
  const server = await startZooKeeperServer({ tickMs: 2_000 });
  process.env['ZOOKEEPER_CONNECT'] = server.connect;
  try {
    await withApplication(AppModule, async (app) => {
      await runUntilKilled('killed-zookeeper-replica.process.ts', 'order:7');

      await expect(app.get(LockService).run('order:7', () => 'shipped')).resolves.toBe('shipped');
    });
  } finally {
    await server.stop();
  }
});
