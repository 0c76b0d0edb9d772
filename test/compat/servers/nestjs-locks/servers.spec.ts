import { afterAll, beforeAll, describe } from '@jest/globals';
import { startEtcd } from '../../../support/servers/etcd-server.js';
import { startMariaDb } from '../../../support/servers/mariadb-server.js';
import { startPostgres } from '../../../support/servers/postgres-server.js';
import { startRedisServer } from '../../../support/servers/redis-server.js';
import { describeStore } from './contract.js';

describe.each([
  ['redis', () => startRedisServer()],
  ['postgres', () => startPostgres()],
  ['mysql', () => startMariaDb()],
  ['etcd', () => startEtcd()],
] as const)('the store of @nestjs/locks on %s', (kind, start) => {
  let server: Awaited<ReturnType<typeof start>>;
  beforeAll(async () => void (server = await start()));
  describeStore(() => (kind === 'etcd' ? { kind, ports: [server.port] } : { kind, port: server.port }));
  afterAll(() => server.stop());
});
