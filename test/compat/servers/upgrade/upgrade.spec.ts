// A rolling deployment: a build of an older commit and the current build share one backend.
import { execFileSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { transformSync } from '@swc/core';
import { swcOptions } from '../../../support/processes/swc-options.mjs';
import { TestProcess } from '../../../support/processes/test-process.js';
import { ROOT } from '../../../support/repository/source.js';
import { startPostgres } from '../../../support/servers/postgres-server.js';
import { startRedisServer } from '../../../support/servers/redis-server.js';
import { until } from '../../../support/time/until.js';
import type { Command, Settings } from './replica.process.js';

/** A commit that has the stored formats of version 1.0. After the release, use that of the previous minor version. */
const BASELINE = process.env['BASELINE'] ?? 'b262de97';
const SECTIONS = 100;

type Version = 'older' | 'current';
const DIRECTIONS: [Version, Version][] = [
  ['older', 'current'],
  ['current', 'older'],
];

const folder = mkdtempSync(join(tmpdir(), 'nestjs-locked-upgrade-'));
afterAll(() => rmSync(folder, { recursive: true }));

// A file in the folder of a package imports that package by its name.
beforeAll(() => {
  const filename = join(import.meta.dirname, 'replica.process.ts');
  const { code } = transformSync(readFileSync(filename, 'utf8'), { ...swcOptions, filename });
  const [older, current] = [join(folder, 'older'), join(folder, 'current')];
  for (const each of [older, current]) {
    mkdirSync(each);
    symlinkSync(join(ROOT, 'node_modules'), join(each, 'node_modules'), 'junction');
    writeFileSync(join(each, 'replica.js'), code);
  }
  for (const name of ['package.json', 'dist']) cpSync(join(ROOT, name), join(current, name), { recursive: true });
  execFileSync('git', ['archive', '--output', join(older, 'sources.tar'), BASELINE], { cwd: ROOT });
  execFileSync('tar', ['-xf', 'sources.tar'], { cwd: older });
  execFileSync('npx', ['tsc', '-p', 'tsconfig.build.json'], { cwd: older });
  execFileSync('npx', ['rollup', '--config', '--silent'], { cwd: older });
});

describe.each([
  { name: 'Redis', startServer: startRedisServer, getUrl: (port: number) => `redis://127.0.0.1:${port}` },
  {
    name: 'PostgreSQL',
    startServer: startPostgres,
    getUrl: (port: number) => `postgres://postgres@127.0.0.1:${port}/postgres`,
  },
])('an older and a current replica on $name', ({ name, startServer, getUrl }) => {
  const replicas: TestProcess[] = [];
  let server: Awaited<ReturnType<typeof startServer>>;
  beforeEach(async () => {
    server = await startServer();
  });
  afterEach(async () => {
    await Promise.all(replicas.splice(0).map((replica) => replica.stop()));
    await server.stop();
  });

  async function start(version: Version, hasJobs = false): Promise<TestProcess> {
    const settings: Settings = { url: getUrl(server.port), hasJobs };
    const replica = new TestProcess(join(folder, version, 'replica.js'), [JSON.stringify(settings)]);
    replicas.push(replica);
    await until('the replica has started', () => replica.lines.includes('ready') || !replica.isAlive);
    expect(replica.lines).toContain('ready');
    return replica;
  }

  function ask(replica: TestProcess, ...command: Command): Promise<unknown> {
    return replica.request(command);
  }

  it.each([
    ['one key', ['order']],
    // The order of these keys depends on whether code units, numbers or the letters of a language are compared.
    ['several keys', ['a10', 'a9', 'B', 'ä', 'z']],
  ])('take turns on %s, with rising fencing tokens and without a deadlock', async (title, keys) => {
    const file = join(folder, `${name} ${title}`);
    const both = await Promise.all([start('older'), start('current')]);
    const answers = await Promise.all(both.map((replica) => ask(replica, 'contend', keys, file, SECTIONS)));
    expect(answers).toEqual(['done', 'done']);
    const lines = readFileSync(file, 'utf8').trim().split('\n');
    const tokens = [...new Set(lines)].toSorted((a, b) => Number(BigInt(a) - BigInt(b)));
    expect(tokens).toHaveLength(2 * SECTIONS);
    expect(lines).toEqual(tokens.flatMap((token) => [token, token]));
  });

  it.each(DIRECTIONS)('share a reservation that the %s one has made', async (from, to) => {
    const [first, second] = await Promise.all([start(from), start(to)]);
    const handle = String(await ask(first, 'reserve', 'seat', 'ann'));
    expect(await ask(second, 'reserve', 'seat', 'ben')).toBe('reserved by ann');
    expect(await ask(second, 'tryLock', 'seat')).toBe('LockNotAcquiredError');
    expect(await ask(second, 'extend', handle)).toBe('ann');
    expect(await ask(second, 'runWithReservation', handle)).toBe('ran');
    expect(await ask(second, 'release', handle)).toBe(true);
    expect(await ask(first, 'tryLock', 'seat')).toBe('acquired');
  });

  it.each(DIRECTIONS)('run each tick once while the %s one is replaced', async (from, to) => {
    const getTicks = (job: string, among = replicas): number[] =>
      among
        .flatMap(({ lines }) => lines.filter((line) => line.startsWith(`${job} `)))
        .map((line) => Number(line.slice(job.length)));
    const waitForTicks = async (count: number, among: TestProcess[]): Promise<void> => {
      const targets = ['cron', 'interval'].map((job) => ({ job, total: getTicks(job, among).length + count }));
      await until('the jobs have run', () => targets.every(({ job, total }) => getTicks(job, among).length >= total));
    };
    const first = await start(from, true);
    await waitForTicks(1, [first]);
    const second = await start(to, true);
    await waitForTicks(3, [first, second]);
    await first.stop('SIGTERM');
    await waitForTicks(1, [second]);

    expect(getTicks('timeout')).toHaveLength(1);
    for (const ticks of [getTicks('cron'), getTicks('interval')]) {
      expect([...new Set(ticks)]).toEqual(ticks);
      // Both versions give a period the same tick.
      expect(new Set(ticks.map((tick) => tick % 1_000)).size).toBe(1);
    }
  });
});
