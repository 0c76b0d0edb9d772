import { PassThrough } from 'node:stream';
import { describe, expect, jest, test } from '@jest/globals';
import { NestFactory } from '@nestjs/core';
import { createClient } from 'redis';
import {
  getServerNotes,
  getServerWarnings,
  NO_PERSISTENCE_WARNING,
} from '../../../lib/backends/redis/server-warnings.js';
import { RedisBackend } from '../../../lib/entries/redis.js';
import { type CheckOutput } from '../../../lib/features/cli/json-output.interface.js';
import { type OpenBackendOptions } from '../../../lib/features/cli/open-backend.js';
import { runCli } from '../../../lib/features/cli/run-cli.js';
import { LockModule } from '../../../lib/index.js';
import { it, startStandby, type TestRedis } from '../../support/backends/test-redis.js';
import { startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

/** Runs `check --strict`, and returns its exit code with the checks that have not simply passed. */
async function check(redis: TestRedis, ...options: string[]): Promise<string> {
  const { url } = redis.server;
  // The backend of the command line would have the default `commandTimeoutMs`.
  const openBackend = async ({ minReplicas, acceptLossOnRestart }: OpenBackendOptions) => ({
    backend: redis.backend({ url, minReplicas, acceptLossOnRestart }),
    description: url,
  });
  let json = '';
  const stdout = { write: (text: string) => (json += text) };
  const argv = ['check', '--strict', '--json', '--timeout', '100', '--url', url, ...options];
  const code = await runCli(
    argv,
    { env: {}, stdin: new PassThrough(), stdout, stderr: { write: () => undefined } },
    { openBackend },
  );
  const findings = (JSON.parse(json) as CheckOutput).checks.filter(({ result }) => result !== 'passed');
  return [code, ...findings.flatMap(({ result, message }) => [result, message])].join(' ');
}

describe('check --strict', () => {
  it('fails for a server that forgets its locks, unless that risk is accepted', async (redis) => {
    expect(await check(redis)).toMatch(/^1 warning .*appendonly yes.*--accept-loss-on-restart/);
    expect(await check(redis, '--accept-loss-on-restart')).toBe('0');
    await redis.admin.config('SET', 'appendonly', 'yes');
    expect(await check(redis)).toBe('0');
  });

  it('gives only a note for standbys without minReplicas, or with one that a failover leaves unmet', async (redis) => {
    await startStandby(redis);
    expect(await check(redis, '--min-replicas', '1')).toMatch(/^0 note .*restarts before a standby takes over/);
    await redis.admin.config('SET', 'appendonly', 'yes');
    expect(await check(redis, '--min-replicas', '1')).toMatch(/^0 note .*After a failover/);
    await startStandby(redis);
    await until('both standbys confirm', async () => (await redis.admin.wait(2, 100)) === 2);
    expect(await check(redis, '--min-replicas', '1')).toBe('0');
    expect(await check(redis)).toMatch(/^0 note .*repl-diskless-sync-delay 0.*set the option minReplicas/);
    await redis.admin.config('SET', 'min-replicas-to-write', 1);
    expect(await check(redis, '--min-replicas', '1')).toMatch(/^0 note min-replicas-to-write is set.*Set it to 0/);
  });

  it('passes with the defaults and one standby, and advises nothing that needs that standby', async (redis) => {
    await startStandby(redis);
    const result = await check(redis);
    expect(result).toMatch(/^0 note .*a failover can lose the latest locks.*fence\(\)/);
    expect(result).not.toMatch(/min-?replicas/i);
  });

  test('advises minReplicas in a Cluster only if each primary has a spare standby', () => {
    const expectations = { isCluster: true, minReplicas: 0, acceptLossOnRestart: true };
    const getNotes = (...counts: number[]): string =>
      getServerNotes(
        counts.map((count) => `connected_slaves:${count}`),
        expectations,
      ).join();
    expect(getNotes(2, 2)).toContain('minReplicas');
    expect(getNotes(2, 1)).not.toContain('minReplicas');
  });

  test.each(['', 'aof_enabled:0', 'connected_slaves:0'])('gives only a note if INFO shows just "%s"', (info) => {
    const expectations = { isCluster: false, minReplicas: 0, acceptLossOnRestart: false };
    expect(getServerWarnings(info, expectations)).toEqual([]);
    expect(getServerNotes([info], expectations)).toEqual([expect.stringContaining('INFO does not show')]);
  });
});

describe('a server with fewer standbys than minReplicas', () => {
  it('causes a warning when the backend connects', async (redis) => {
    const backend = redis.backend({ url: redis.server.url, minReplicas: 1 });
    await backend.verify();
    expect(backend.warnings).toContainEqual(expect.stringContaining('the server has fewer standbys'));
  });
});

describe('a warning', () => {
  it('ends at the next check that gets a response, and is reported again if it returns', async (redis) => {
    const onWarning = jest.fn();
    const backend = redis.backend({ url: redis.server.url, acceptLossOnRestart: true, onWarning });
    const checkWith = async (policy: string): Promise<number[]> => {
      await redis.admin.config('SET', 'maxmemory', '100mb', 'maxmemory-policy', policy);
      await backend.verify();
      return [backend.warnings.length, onWarning.mock.calls.length];
    };
    expect(await checkWith('allkeys-lru')).toEqual([1, 1]);
    expect(await checkWith('allkeys-lru')).toEqual([1, 1]);
    expect(await checkWith('noeviction')).toEqual([0, 1]);
    expect(await checkWith('allkeys-lru')).toEqual([1, 2]);
    await redis.server.kill();
    await expect(backend.verify()).rejects.toThrow();
    expect(backend.warnings).toHaveLength(1);
  });
});

describe('a server that is loading its data', () => {
  /** Connects a backend while the server loads, which goes on until `finish` is called. */
  async function connectDuringLoading(redis: TestRedis, appendonly: 'yes' | 'no') {
    const config = { appendonly, 'enable-debug-command': 'yes', 'loading-process-events-interval-bytes': 1_024 };
    const { admin, url } = await redis.startOtherServer(config);
    // The client of the package redis, unlike that of ioredis, does not wait for the end of the loading.
    const backend = redis.backend({ client: createClient({ url }) });
    const observer = await createClient({ url }).connect();
    redis.cleanups.push(async () => observer.destroy());
    await admin.eval("for i = 1, 200000 do redis.call('SET', i, i) end", 0);
    await admin.config('SET', 'key-load-delay', 500, 'maxmemory', '1gb', 'maxmemory-policy', 'allkeys-lru');
    const loaded = admin.call('DEBUG', appendonly === 'yes' ? 'LOADAOF' : 'RELOAD');
    await until('the server loads', async () => /\nloading:1.*aof_enabled:0/s.test(await observer.info()));
    await expect(backend.verify()).rejects.toThrow('LOADING');
    return { backend, finish: () => observer.configSet('key-load-delay', '0').then(() => loaded) };
  }

  it('causes no warning about the append-only file that it loads', async (redis) => {
    const { backend, finish } = await connectDuringLoading(redis, 'yes');
    const { warnings } = backend;
    await finish();
    expect(warnings).toEqual([expect.stringContaining('maxmemory-policy')]);
  });

  it('causes that warning afterwards, if it has no such file', async (redis) => {
    const { backend, finish } = await connectDuringLoading(redis, 'no');
    await finish();
    await until('the warning arrives', () => backend.warnings.includes(NO_PERSISTENCE_WARNING));
  });
});

describe('an application on a server that forgets its locks', () => {
  test.each([
    { nodeEnv: 'production', acceptLossOnRestart: false, count: 1 },
    { nodeEnv: 'production', acceptLossOnRestart: true, count: 0 },
    { nodeEnv: 'development', acceptLossOnRestart: false, count: 0 },
  ])('gives $count warnings at its startup in $nodeEnv', async ({ nodeEnv, acceptLossOnRestart, count }) => {
    const server = await startRedisServer();
    const replaced = jest.replaceProperty(process, 'env', { ...process.env, NODE_ENV: nodeEnv });
    const onWarning = jest.fn();
    const backend = new RedisBackend({ url: server.url, commandTimeoutMs: 30_000, acceptLossOnRestart, onWarning });
    const app = await NestFactory.createApplicationContext(LockModule.forRoot({ backend }), { logger: false });
    try {
      await until('the warning arrives without any lock', () => onWarning.mock.calls.length >= count);
      await backend.verify();
      expect(onWarning).toHaveBeenCalledTimes(count);
    } finally {
      replaced.restore();
      await app.close();
      await server.stop();
    }
  });
});
