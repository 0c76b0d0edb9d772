import { readFileSync } from 'node:fs';
import { afterEach, describe, it } from '@jest/globals';
import type { DynamicModule } from '@nestjs/common';
import { LockModule } from 'nestjs-locked';
import { RedisBackend, type RedisBackendOptions } from 'nestjs-locked/redis';
import { createCluster, createSentinel } from 'redis';
import * as cluster from '../../../docs/snippets/redis/cluster/app.module.js';
import * as nodeRedis from '../../../docs/snippets/redis/node-redis/app.module.js';
import * as sentinel from '../../../docs/snippets/redis/sentinel/app.module.js';
import { expectExclusion } from '../../support/repository/documentation.js';
import { createCertificates } from '../../support/servers/certificates.js';
import { findFreePort } from '../../support/servers/free-port.js';
import { startRedisCluster } from '../../support/servers/redis-cluster.js';
import { startRedisSentinel } from '../../support/servers/redis-sentinel.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { readClusterPermissions, readMinimalPermissions } from '../../support/suites/redis-conformance.js';

const login = { username: 'locks', password: 'password' };
Object.assign(process.env, { REDIS_USERNAME: login.username, REDIS_PASSWORD: login.password });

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
    process.env['REDIS_URL'] = `redis://locks:password@127.0.0.1:${server.port}`;
    const options = { host: '127.0.0.1', port: tlsPort, ...login, tls: { ca: readFileSync(ca, 'utf8') } };
    await expectExclusion(createModule({ options }), nodeRedis.AppModule);
  });

  it('locks on the primary that Sentinel finds', async () => {
    const setUp = await startRedisSentinel();
    stops.push(() => setUp.stop());
    await permit([setUp.master]);
    const { sentinels } = setUp.options;
    Object.assign(process.env, { SENTINEL_HOST: sentinels[0]?.host, SENTINEL_PORT: String(sentinels[0]?.port) });
    const client = createSentinel({ name: 'locks', sentinelRootNodes: sentinels, nodeClientOptions: login });
    client.on('error', () => undefined);
    await client.connect();
    stops.push(() => client.destroy());
    await expectExclusion(sentinel.AppModule, createModule({ client }));
  });

  it('locks through sentinels that have a password', async () => {
    const setUp = await startRedisSentinel();
    stops.push(() => setUp.stop());
    await permit([setUp.master]);
    for (const { admin } of setUp.sentinels) await admin.call('ACL', 'SETUSER', 'default', '>another-password');
    const options = { ...setUp.options, ...login, sentinelPassword: 'another-password' };
    await expectExclusion(createModule({ options }), createModule({ options }));
  });

  it('locks on a Cluster', async () => {
    const { nodes, startupNodes, stop } = await startRedisCluster();
    stops.push(stop);
    await permit(nodes, readClusterPermissions());
    Object.assign(process.env, { REDIS_HOST: startupNodes[0]?.host, REDIS_PORT: String(startupNodes[0]?.port) });
    const client = createCluster({ rootNodes: startupNodes.map((socket) => ({ socket })), defaults: login });
    await expectExclusion(cluster.AppModule, createModule({ client }));
  });
});

/** Creates the user `locks`, as the page says. */
async function permit(servers: readonly RedisServer[], more: readonly string[] = []): Promise<void> {
  await Promise.all(servers.map(({ admin }) => admin.call('ACL', ...readMinimalPermissions(), ...more)));
}

/** Returns a module for options that the page describes without a block of code. */
function createModule(options: RedisBackendOptions): DynamicModule {
  return LockModule.forRoot({ backend: new RedisBackend(options) });
}
