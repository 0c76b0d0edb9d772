import { spawn } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Installation, pack } from '../../support/processes/installation.js';
import { readPackageJson, ROOT } from '../../support/repository/source.js';
import { startEtcd } from '../../support/servers/etcd-server.js';
import { startMariaDb } from '../../support/servers/mariadb-server.js';
import { startMongoDb } from '../../support/servers/mongodb-server.js';
import { startPostgres } from '../../support/servers/postgres-server.js';
import { startRedisServer } from '../../support/servers/redis-server.js';
import { startZooKeeperServer } from '../../support/servers/zookeeper-server.js';

const BUNDLERS = {
  esbuild: '0.28.2',
  webpack: '5.113.0',
  rollup: '4.71.1',
  '@rollup/plugin-commonjs': '29.1.2',
  '@rollup/plugin-json': '6.2.0',
  '@rollup/plugin-node-resolve': '16.1.0',
};
const PACKAGES = [
  ...['common', 'core', 'platform-express', 'terminus'].map((name) => `@nestjs/${name}`),
  ...['@opentelemetry/api', 'ioredis', 'mongodb', 'mysql2', 'pg', 'reflect-metadata', 'rxjs'],
];

describe('an application that is bundled into one file', () => {
  const installed = new Installation();
  /** Has only the bundles, the native driver of ZooKeeper, and the driver of MongoDB, which webpack leaves out. */
  const deployed = mkdtempSync(join(tmpdir(), 'nestjs-locked-bundle-'));
  let servers: Awaited<ReturnType<typeof startServers>>;

  beforeAll(async () => {
    const { devDependencies } = readPackageJson();
    const versions = Object.fromEntries(PACKAGES.map((name) => [name, devDependencies[name]!]));
    installed.install({ ...versions, ...BUNDLERS, 'nestjs-locked': `file:${pack(installed.folder)}` });
    for (const file of ['all-entries.mjs', 'bundle.mjs']) {
      installed.copy(join(import.meta.dirname, 'application', file), file);
    }
    mkdirSync(join(deployed, 'node_modules'));
    for (const path of ['node_modules/zookeeper', 'node_modules/mongodb']) {
      symlinkSync(join(ROOT, path), join(deployed, path));
    }
    servers = await startServers();
  });
  afterAll(async () => {
    await servers?.stop();
    installed.remove();
    rmSync(deployed, { recursive: true, force: true });
  });

  it.each([
    ['esbuild', 'esbuild.cjs'],
    ['esbuild', 'esbuild.mjs'],
    ['webpack', 'webpack.cjs'],
    ['rollup', 'rollup.mjs'],
  ])(
    'by %s to %s: starts, and locks on every backend',
    async (bundler, output) => {
      installed.run('bundle.mjs', bundler, './all-entries.mjs', output);
      cpSync(join(installed.folder, output), join(deployed, output));
      const child = spawn(process.execPath, [output, servers.addresses], { cwd: deployed, timeout: 540_000 });
      const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr)]);
      expect(stderr).toBe('');
      expect(JSON.parse(stdout)).toEqual({
        locked: [
          'memory',
          'testing',
          'redis',
          'postgres',
          'mysql',
          'mongodb',
          'etcd',
          'sharedMemory',
          'zooKeeper',
          'LOCK_CONFIG',
        ],
        page: 200,
        hasPage: true,
        health: 'up',
        hasCases: true,
        hasFence: true,
      });
    },
    240_000,
  );
});

async function startServers(): Promise<{ readonly addresses: string; stop(): Promise<void> }> {
  const [redis, postgres, mysql, mongodb, etcd, zooKeeper] = await Promise.all([
    startRedisServer(),
    startPostgres(),
    startMariaDb(),
    startMongoDb(),
    startEtcd(),
    startZooKeeperServer(),
  ]);
  return {
    addresses: JSON.stringify({
      redis: redis.url,
      postgres: postgres.url,
      mysql: mysql.url,
      mongodb: mongodb.url,
      etcd: etcd.url,
      zooKeeper: zooKeeper.connect,
    }),
    stop: async () =>
      void (await Promise.all([redis, postgres, mysql, mongodb, etcd, zooKeeper].map((server) => server.stop()))),
  };
}
