import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Cluster } from 'ioredis';
import { LockManager } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { installFromCondaForge } from '../../../tools/conda-forge.mjs';
import { Installation, pack } from '../../support/processes/installation.js';
import { versionsOf } from '../../support/repository/versions-page.js';
import { createCertificates } from '../../support/servers/certificates.js';
import { findFreePort } from '../../support/servers/free-port.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

/** As that of a managed service, the certificate is valid for a host name, and not for an IP address. */
const certificates = createCertificates('DNS:localhost');
const installations = { ioredis: new Installation(), redis: new Installation() };

beforeAll(() => {
  const tarball = pack(installations.ioredis.folder);
  for (const [driver, installation] of Object.entries(installations))
    installation.installWithoutPeers(tarball, [driver]);
});
afterAll(() => {
  for (const each of [certificates, ...Object.values(installations)]) each.remove();
});

describe.each(['Redis', 'Valkey'])('the command with a %s Cluster that has TLS and a password', (name) => {
  let server: RedisServer;
  let tlsPort: number;
  let locks: LockManager;

  beforeAll(async () => {
    const version = versionsOf(name, 'short check').at(-1)!;
    const program = `${name.toLowerCase()}-server`;
    server = await startRedisServer({
      program: join(installFromCondaForge(program, version), 'bin', program),
      config: async () => ({
        requirepass: 'sesame',
        'cluster-enabled': 'yes',
        'cluster-port': await findFreePort(),
        'cluster-announce-hostname': 'localhost',
        'cluster-preferred-endpoint-type': 'hostname',
        'tls-cluster': 'yes',
        'tls-port': (tlsPort = await findFreePort()),
        'tls-cert-file': certificates.cert,
        'tls-key-file': certificates.key,
        'tls-ca-cert-file': certificates.ca,
        'tls-auth-clients': 'no',
      }),
    });
    await server.admin.call('CLUSTER', 'ADDSLOTSRANGE', 0, 16_383);
    await until('the node serves all slots', async () => (await server.admin.cluster('INFO')).includes('state:ok'));
    const client = new Cluster([{ host: '127.0.0.1', port: server.port }], {
      lazyConnect: true,
      redisOptions: { password: 'sesame' },
    });
    locks = new LockManager({ backend: new RedisBackend({ client }), leaseMs: 600_000 });
    await locks.acquire('order:7');
  });
  afterAll(async () => {
    await locks?.close();
    await server?.stop();
  });

  it.each(['ioredis', 'redis'] as const)('lists a held key with %s', async (driver) => {
    const { folder } = installations[driver];
    const { stdout } = await promisify(execFile)(
      join(folder, 'node_modules/.bin/nestjs-locked'),
      ['list', '--json', '--url', `rediss://:sesame@localhost:${tlsPort}`],
      { cwd: folder, env: { PATH: process.env['PATH'], NODE_EXTRA_CA_CERTS: certificates.ca }, timeout: 120_000 },
    );
    expect(JSON.parse(stdout)).toMatchObject({ locks: [{ key: 'order:7' }] });
  });
});
