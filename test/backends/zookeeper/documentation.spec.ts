import { describe, it } from '@jest/globals';
import { AppModule } from '../../../docs/snippets/zookeeper/app.module.js';
import { expectExclusion } from '../../support/repository/documentation.js';
import { startZooKeeperServer } from '../../support/servers/zookeeper-server.js';

describe('the code of the documentation', () => {
  it('ZooKeeper: two applications exclude each other', async () => {
    const server = await startZooKeeperServer({ config: { maxSessionTimeout: 10_000 } });
    process.env['ZOOKEEPER_CONNECT'] = server.connect;
    try {
      await expectExclusion(AppModule);
    } finally {
      await server.stop();
    }
  });
});
