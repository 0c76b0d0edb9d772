import { readFileSync } from 'node:fs';
import { afterEach, describe, expect, it } from '@jest/globals';
import { LockModule, LockService } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { Test } from '@nestjs/testing';
import * as nodeRedis from '../../../docs/snippets/node-redis.js';
import * as ioredis from '../../../docs/snippets/redis-servers.js';
import { readClusterPermissions, readMinimalPermissions } from '../../support/suites/redis-conformance.js';
import { createCertificates } from '../../support/certificates.js';
import { findFreePort } from '../../support/free-port.js';
import { startRedisCluster } from '../../support/redis-cluster.js';
import { startRedisSentinel } from '../../support/redis-sentinel.js';
import { type RedisServer, startRedisServer } from '../../support/redis-server.js';

const login = { username: 'locks', password: 'password' };

/** What stops the servers of a test. */
const stops: (() => unknown)[] = [];
afterEach(async () => {
  for (const stop of stops.splice(0).toReversed()) await stop();
});

describe('the code of docs/backends/redis.md', () => {
  it('locks on a single server, also with TLS', async () => {
    const { ca, cert, key, remove } = createCertificates();
    stops.push(remove);
    const tlsPort = await findFreePort();
    const server = await startRedisServer({
      config: { 'tls-port': tlsPort, 'tls-cert-file': cert, 'tls-key-file': key, 'tls-auth-clients': 'no' },
    });
    stops.push(() => server.stop());
    await permit([server]);
    const backend = ioredis.withTls({ host: '127.0.0.1', port: tlsPort }, login, readFileSync(ca, 'utf8'));
    await expectExclusion(backend, nodeRedis.withServer(`redis://locks:password@127.0.0.1:${server.port}`));
  });

  it('locks on the primary that Sentinel finds', async () => {
    const setUp = await startRedisSentinel();
    stops.push(() => setUp.stop());
    await permit([setUp.master]);
    const { sentinels } = setUp.options;
    const client = await nodeRedis.connectWithSentinel(sentinels, login);
    stops.push(() => client.destroy());
    await expectExclusion(ioredis.withSentinel(sentinels, login), new RedisBackend({ client }));
  });

  it('locks on a Cluster', async () => {
    const { nodes, startupNodes, stop } = await startRedisCluster();
    stops.push(stop);
    await permit(nodes, readClusterPermissions());
    await expectExclusion(ioredis.withCluster(startupNodes, login), nodeRedis.withCluster(startupNodes, login));
  });
});

/** Creates the user `locks`, as the page says. */
async function permit(servers: readonly RedisServer[], more: readonly string[] = []): Promise<void> {
  await Promise.all(servers.map(({ admin }) => admin.call('ACL', ...readMinimalPermissions(), ...more)));
}

/** Expects two applications to exclude each other, as two replicas do. */
async function expectExclusion(...backends: readonly RedisBackend[]): Promise<void> {
  const [one, other] = await Promise.all(
    backends.map((backend) => Test.createTestingModule({ imports: [LockModule.forRoot({ backend })] }).compile()),
  );
  try {
    const lock = await one!.get(LockService).acquire('order:7');
    // A busy machine may need long for the first connection.
    expect(await other!.get(LockService).tryAcquire('order:7', { backendTimeoutMs: 60_000 })).toBeNull();
    await lock.release();
    await other!.get(LockService).run('order:7', () => undefined);
  } finally {
    await Promise.all([one!.close(), other!.close()]);
  }
}
