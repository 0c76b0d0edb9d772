import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { requireNodeWithSqlite } from '../../../tools/requirements.mjs';
import { Installation, pack } from '../../support/processes/installation.js';
import { readPackageJson } from '../../support/repository/source.js';
import { type MariaDbServer, startMariaDb } from '../../support/servers/mariadb-server.js';
import { type MongoDbServer, startMongoDb } from '../../support/servers/mongodb-server.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { PEER_APPLICATIONS } from './peer-applications.js';

const packed = new Installation();
let tarball: string;
let redis: RedisServer;
let postgres: PostgresServer;
let mariaDb: MariaDbServer;
let mongoDb: MongoDbServer;

beforeAll(async () => {
  tarball = pack(packed.folder);
  redis = await startRedisServer();
  postgres = await startPostgres();
  mariaDb = await startMariaDb();
  mongoDb = await startMongoDb();
});

afterAll(async () => {
  await Promise.all([redis?.stop(), postgres?.stop(), mariaDb?.stop(), mongoDb?.stop()]);
  packed.remove();
});

it('accepts every version of each optional peer, and each application has all of them', () => {
  const { peerDependencies, peerDependenciesMeta = {} } = readPackageJson();
  const optional = Object.keys(peerDependenciesMeta);
  expect(optional.filter((name) => (peerDependencies[name] ?? '*') !== '*')).toEqual([]);
  for (const { dependencies } of PEER_APPLICATIONS) expect(optional.filter((name) => !dependencies[name])).toEqual([]);
});

it('is added to an application of Nest 10 that has no Terminus, and a TypeScript that the newest one rejects', () => {
  const installation = new Installation();
  const nest = { '@nestjs/cli': '10.3.0', '@nestjs/common': '10.4.22', '@nestjs/core': '10.4.22' };
  try {
    installation.install({ ...nest, 'reflect-metadata': '0.1.14', rxjs: '7.8.2' });
    // This saves the range ^5.3.3, as in a generated application. With an exact version, npm reports no conflict.
    installation.add('typescript@5.3.3');
    installation.add(tarball);
    expect(installation.run('--eval', "import('nestjs-locked')")).toBe('');
  } finally {
    installation.remove();
  }
});

describe.each(PEER_APPLICATIONS)('an application with Nest $nest', ({ nest, dependencies }) => {
  const installation = new Installation();
  const hasMajor = (name: string, major: number): boolean => dependencies[name]!.startsWith(`${major}.`);

  /** Runs a scenario of application/peers.mjs, and returns its result. */
  function run(scenario: string, argument = '', node = process.execPath): unknown {
    const options = { cwd: installation.folder, encoding: 'utf8', timeout: 540_000, stdio: 'pipe' } as const;
    const preload = scenario === 'jobs' ? ['--import', './frozen-date.mjs'] : [];
    return JSON.parse(execFileSync(node, [...preload, 'peers.mjs', scenario, argument], options));
  }

  /** Version 4.0 of `@nestjs/schedule` calls `util.isString`, which Node.js 23 has removed. */
  function installNodeForSchedule(): string {
    if (!hasMajor('@nestjs/schedule', 4)) return process.execPath;
    installation.add(`node-20@npm:node-${process.platform}-${process.arch}@20`);
    return join(installation.folder, 'node_modules/node-20/bin/node');
  }

  beforeAll(() => {
    const ofNest = ['common', 'core', 'platform-express'].map((name) => [`@nestjs/${name}`, nest]);
    installation.install({ ...Object.fromEntries(ofNest), ...dependencies, 'nestjs-locked': `file:${tarball}` });
    for (const file of ['peers.mjs', 'decorate.mjs', 'frozen-date.mjs']) {
      installation.copy(join(import.meta.dirname, 'application', file), file);
    }
  });
  afterAll(() => installation.remove());

  it('serves a locked endpoint, a 423 with Retry-After, the dashboard and the health check', () => {
    expect(run('http')).toMatchObject({
      free: { status: 200, body: 'shipped' },
      locked: { status: 423, retryAfter: '1', body: expect.stringContaining('"statusCode":423') },
      events: [{ status: 200, body: expect.stringContaining('data: shipped') }, { status: 423 }],
      pages: [200, 200],
      healthy: { status: 'ok', info: { locks: { status: 'up' } } },
      closing: { status: 'error', error: { locks: { status: 'down' } } },
    });
  });

  it('drains before the hooks of every module, and closes the locks after their last hooks', () => {
    const seen = { hasCallEndedInFirstHook: true, isServingInPause: true, grantsLocksInLastHook: true };
    expect(run('shutdown')).toEqual({
      root: seen,
      ordinary: seen,
      globalBefore: seen,
      globalAfter: seen,
      globalNested: seen,
    });
  });

  it('starts a leader, or warns once that it can never run', () => {
    expect(run('leaders', 'singleton,subclass,requestScoped')).toEqual({
      singleton: { leads: true, warnings: 0 },
      subclass: { leads: true, warnings: 0 },
      requestScoped: { leads: false, warnings: 1 },
    });
  });

  // Nest 10.0 injects nothing from global modules into a lazy module, so nothing can notice its leader.
  if (nest !== '10.0.0') {
    it('warns once about a leader in a lazy module', () => {
      expect(run('leaders', 'lazy')).toEqual({ lazy: { leads: false, warnings: 1 } });
    });
  }

  it('keeps its one backend if a lazy module imports LockModule again', () => {
    expect(run('lazyModule')).toEqual({ created: 1, closed: 1, hasSameService: true, isClosingInFirstHook: true });
  });

  it('keeps two LockModules apart', () => {
    expect(run('twoModules')).toEqual([true, true]);
  });

  it(`runs each tick once and knows its time in Berlin, with @nestjs/schedule ${dependencies['@nestjs/schedule']}`, () => {
    expect(run('jobs', redis.url, installNodeForSchedule())).toEqual({
      set: ['2030-01-15T01:30:00.000Z'],
      local: ['2030-01-15T06:00:00.000Z', 'no tick'],
      offset: ['2030-01-15T05:30:00.000Z', 'no tick'],
      skippedHour: ['2030-03-31T01:00:00.000Z', 'no tick'],
      caughtUp: ['2030-07-15T05:00:00.000Z'],
      interval: ['2030-08-01T00:00:00.000Z'],
      timeout: ['2030-08-01T00:00:00.000Z'],
    });
  });

  it('locks through its clients of Redis, PostgreSQL, MySQL and MongoDB, or says which one to update', () => {
    const refusal = expect.stringMatching(/^LockConfigError: .*redis 4 or older\. Update redis to 5/);
    const urls = { redis: redis.url, postgres: postgres.url, mysql: mariaDb.url, mongodb: mongoDb.url };
    expect(run('clients', JSON.stringify(urls))).toEqual({
      ioredis: 'excludes',
      redis: hasMajor('redis', 4) ? refusal : 'excludes',
      pg: 'excludes',
      mysql2: 'excludes',
      mongodb: 'excludes',
    });
  });

  // Older versions have to be compiled, which takes minutes.
  if (hasMajor('better-sqlite3', 13)) {
    it('locks with better-sqlite3 13, and refuses it on a Node that it would crash', () => {
      const refusal = expect.stringMatching(/^LockConfigError: .*better-sqlite3 13 needs Node 22\.14/);
      expect(run('sqlite', '', requireNodeWithSqlite())).toBe('excludes');
      expect(run('sqlite')).toEqual(Number(process.versions['napi']) < 10 ? refusal : 'excludes');
    });
  }

  // This test is the last one, because it changes the installation.
  if (hasMajor('@nestjs/schedule', 4)) {
    it('does not start with @OnOneInstance and @nestjs/schedule 3', () => {
      installation.add('@nestjs/schedule@3.0.4');
      expect(run('startJob')).toMatch(/^LockConfigError: Jobs\.report: .* Update @nestjs\/schedule to 4 or later/);
    });
  }
});
