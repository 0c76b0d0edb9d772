import { cpSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Installation, pack } from '../../../support/processes/installation.js';
import { limitConcurrency } from '../../../support/processes/limit-concurrency.js';
import { readPackageJson, ROOT } from '../../../support/repository/source.js';
import { startRedisServer } from '../../../support/servers/redis-server.js';
import { RollingDeploy } from './rolling-deploy.js';

const OWN = ['@nestjs/common', '@nestjs/core', '@types/node', 'ioredis', 'reflect-metadata', 'rxjs', 'typescript'];
const OLD = ['@sesamecare-oss/redlock', 'murlock', 'redis-semaphore', 'redlock'];

const COMPILER_OPTIONS = {
  module: 'NodeNext',
  target: 'ES2022',
  lib: ['ES2023', 'ESNext.Disposable'],
  types: ['node'],
  strict: true,
  experimentalDecorators: true,
  emitDecoratorMetadata: true,
  skipLibCheck: true,
  noEmitOnError: true,
  rootDir: '.',
  outDir: 'dist',
};

interface Outcome {
  readonly deposits: number;
  readonly balance: number;
  /** The largest number of requests at a time. */
  readonly most: number;
}

/** docs/migration/packages.md shows the code of these replicas during and after the migration. */
describe('a rolling deploy', () => {
  const installed = new Installation();
  /** The replicas of a deploy wait for each other, so that one deploy leaves a core idle. */
  const inLane = limitConcurrency(2);

  beforeAll(() => {
    const peers = JSON.parse(readFileSync(join(ROOT, 'bench/peers/package.json'), 'utf8')) as {
      readonly dependencies: Readonly<Record<string, string>>;
    };
    installed.install({
      ...Object.fromEntries(OWN.map((name) => [name, readPackageJson().devDependencies[name]!])),
      ...Object.fromEntries(OLD.map((name) => [name, peers.dependencies[name]!])),
      redlock4: 'npm:redlock@4.2.0',
      'nestjs-locked': `file:${pack(installed.folder)}`,
    });
    // verrou accepts only ioredis 5 as its peer, but works with the version that the other packages share.
    installed.add('--force', '@verrou/core@0.5.2');
    cpSync(join(import.meta.dirname, 'code'), installed.folder, { recursive: true });
    installed.write('tsconfig.json', JSON.stringify({ compilerOptions: COMPILER_OPTIONS, exclude: ['dist'] }));
    installed.run('node_modules/typescript/bin/tsc');
  });
  afterAll(() => installed.remove());

  it.concurrent.each([
    ['murlock', ['murlock/before', 'murlock/during', 'after'], []],
    ['redlock 4', ['redlock/before', 'redlock/during', 'redlock/after'], ['redlock4']],
    ['redlock 5', ['redlock/before', 'redlock/during', 'redlock/after'], ['redlock']],
    ['@sesamecare-oss/redlock', ['redlock/before', 'redlock/during', 'redlock/after'], ['@sesamecare-oss/redlock']],
    ['redis-semaphore', ['redis-semaphore/before', 'redis-semaphore/during', 'after'], []],
    ['verrou', ['verrou/before', 'verrou/during', 'after'], []],
  ])('from %s loses no deposit if it takes both locks first', async (_name, versions, args) => {
    const { balance, deposits } = await inLane(() => deploy(versions, args));
    expect(balance).toBe(deposits);
  });

  it.concurrent('from the semaphores of redis-semaphore keeps their limit if it takes both locks first', async () => {
    const { most } = await inLane(() => deploy(['semaphore/before', 'semaphore/during', 'semaphore/after']));
    expect(most).toBe(2);
  });

  it.concurrent('loses deposits if it replaces the old lock at once', async () => {
    const { balance, deposits } = await inLane(() => deploy(['redis-semaphore/before', 'after']));
    expect(balance).toBeLessThan(deposits);
  });

  it('keeps the hand-over of a lock to a job, and then refuses a second worker with the same job', async () => {
    const redis = await startRedisServer();
    try {
      const jobs = { jobsDuringExport: 1, jobsAfterExport: 2 };
      expect(JSON.parse(installed.run('dist/hand-over/main.js', redis.url))).toEqual({
        verrou: { ...jobs, writers: 2, status: 'rejected' },
        'redis-semaphore': { ...jobs, writers: 2, status: 'fulfilled' },
        'nestjs-locked': { ...jobs, writers: 1, status: 'fulfilled' },
      });
    } finally {
      await redis.stop();
    }
  });

  /** Replaces the replicas of each version by those of the next one. */
  async function deploy(versions: readonly string[], args: readonly string[] = []): Promise<Outcome> {
    const redis = await startRedisServer();
    const replicas = new RollingDeploy(installed.folder, redis.url, args);
    try {
      for (const version of versions) await replicas.to(version);
      await replicas.end();
      return {
        deposits: replicas.deposits,
        balance: Number(await redis.admin.get('balance:7')),
        most: Number(await redis.admin.zscore('most', 'requests')),
      };
    } finally {
      replicas.kill();
      await redis.stop();
    }
  }
});
