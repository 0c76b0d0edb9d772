import { afterAll, beforeAll, describe } from '@jest/globals';
import { startEtcd } from '../../../support/etcd-server.js';
import { startMariaDb } from '../../../support/mariadb-server.js';
import { startPostgres } from '../../../support/postgres-server.js';
import { startRedisServer } from '../../../support/redis-server.js';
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
