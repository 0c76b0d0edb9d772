import { setMaxListeners } from 'node:events';
import { describe, expect, test } from '@jest/globals';
import { loadScript } from '../../../lib/backends/redis/scripts/calls.lua.js';
import { PERMISSIONS_LUA } from '../../../lib/backends/redis/scripts/permissions.lua.js';
import { type LockManager } from '../../../lib/index.js';
import { type RecordedCommand } from '../../support/backends/command-recorder.js';
import { it, type TestRedis, untilWaiting } from '../../support/backends/test-redis.js';

/** No renewal is due while a test runs on the real clock. */
const LEASE_MS = 600_000;
/** The lease of the tests in virtual time. */
const VIRTUAL = { virtual: true, leaseMs: 60_000, waitMs: Infinity };

describe('the script', () => {
  /** The words in capitals of each call, such as `['SET', 'NX', 'PX']`. */
  const calls = [...loadScript({ cluster: false }).text.matchAll(/redis\.call\(('(?:(?!redis\.call).)*)/g)].map(
    ([, text = '']) => text.match(/(?<=')[A-Z]+(?=')/g) ?? [],
  );

  it('uses no command or option that is newer than Redis 6.0, by the documentation of the server', async (redis) => {
    /** Returns the versions that have introduced the command, and those of its options that the call has. */
    const findVersions = (docs: unknown, words: readonly unknown[], parentVersion = 0): number[] => {
      if (!Array.isArray(docs)) return [];
      const read = (field: string): unknown => docs.find((_, index) => docs[index - 1] === field);
      const version = parseFloat(String(read('since') ?? parentVersion));
      const isUsed = parentVersion === 0 || words.includes(read('token'));
      const children: unknown[] = [read('arguments') ?? []].flat();
      return [isUsed ? version : 0, ...children.flatMap((child) => findVersions(child, words, version))];
    };
    const findNewer = async (candidates: readonly string[][]): Promise<string[][]> => {
      const replies = await Promise.all(candidates.map(([name = '']) => redis.admin.call('COMMAND', 'DOCS', name)));
      return candidates.filter((words, index) => Math.max(...findVersions([replies[index]].flat()[1], words)) > 6);
    };
    const known = [['SET', 'GET'], ['ZRANGE', 'BYSCORE'], ['PEXPIRE', 'GT'], ['GETDEL']];
    expect(calls.length).toBeGreaterThan(50);
    expect(await findNewer([...calls, ...known])).toEqual(known);
  });

  test('uses no command that the check of permissions leaves out', () => {
    expect(calls.filter(([name = '']) => !PERMISSIONS_LUA.includes(`try('${name.toLowerCase()}'`))).toEqual([]);
  });
});

/** The commands are counted on the server. */
describe('a lock manager on Redis', () => {
  it('sends 2 commands for an uncontended lock', async (redis) => {
    const manager = await connected(redis);
    const watch = await redis.watch();
    for (let index = 0; index < 5; index += 1) await (await manager.acquire('free')).release();
    const { sent, pushes } = await watch.take();
    expect(sent.map((command) => callsOf(command).join())).toEqual(
      Array.from({ length: 5 }, () => ['attempt', 'withdraw']).flat(),
    );
    expect(sent.map(({ name }) => name)).toEqual(Array.from({ length: 10 }, () => 'evalsha'));
    expect(pushes).toEqual([]);
  });

  it('sends at most 2 commands, and gets at most 1 notification, for each lock that two processes take in turn', async (redis) => {
    const both = [await connected(redis, { maxLocalHandOffs: 0 }), await connected(redis, { maxLocalHandOffs: 0 })];
    const watch = await redis.watch();
    const inTurn: number[] = [];
    const callers = Array.from({ length: 100 }, (_, index) => index % 2);
    await Promise.all(callers.map((process) => both[process]!.run('contended', async () => void inTurn.push(process))));
    const { sent, pushes } = await watch.take();
    expect(inTurn).toHaveLength(100);
    expect(inTurn.filter((process, index) => process !== inTurn[index - 1]).length).toBeGreaterThan(1);
    expect(sent.length).toBeLessThanOrEqual(2 * callers.length);
    expect(pushes.length).toBeLessThanOrEqual(callers.length);
  });

  it('sends the calls for a hundred free keys that are locked together in commands of up to 32', async (redis) => {
    const manager = await connected(redis);
    const watch = await redis.watch();
    const keys = Array.from({ length: 100 }, (_, index) => `free ${index}`);
    const locks = await Promise.all(keys.map((key) => manager.acquire(key)));
    // Release all locks in one turn, because the replies may arrive in any number of turns.
    await Promise.all(locks.map((lock) => lock.release()));
    const { sent } = await watch.take();
    const calls = sent.map((command) => callsOf(command).length);
    // The first call does not wait for others, because the last command had only one.
    expect(calls.slice(0, 4)).toEqual([1, 32, 32, 32]);
    expect(calls.reduce((sum, each) => sum + each, 0)).toBe(200);
    expect(calls.length).toBeLessThanOrEqual(10);
  });

  it('sends 1 attempt per lease for a hundred waiting callers', async (redis) => {
    const holder = await connected(redis, VIRTUAL);
    const waiting = await connected(redis, VIRTUAL);
    const watch = await redis.watch();
    await holder.acquire('long');
    const aborting = new AbortController();
    setMaxListeners(0, aborting.signal);
    const waiters = Array.from({ length: 100 }, () =>
      waiting.acquire('long', { signal: aborting.signal }).catch(() => 0),
    );
    await untilWaiting(holder, 1, 'long');
    const joined = await watch.take();
    expect(joined.sent.flatMap(callsOf).filter((verb) => verb === 'attempt')).toHaveLength(2);

    await redis.time.advance(2 * VIRTUAL.leaseMs);
    const idle = await watch.take();
    const calls = idle.sent.flatMap(callsOf);
    const count = (verb: string): number => calls.filter((call) => call === verb).length;
    expect(count('attempt')).toBeGreaterThan(0);
    expect(count('attempt')).toBeLessThanOrEqual(2);
    expect(count('attempt') + count('renew')).toBe(calls.length);
    aborting.abort();
    await Promise.all(waiters);
  });

  it('sends nothing but renewals for locks that were waited for', async (redis) => {
    const [first, manager] = [await connected(redis, VIRTUAL), await connected(redis, VIRTUAL)];
    const keys = Array.from({ length: 100 }, (_, index) => `waited for ${index}`);
    const before = await Promise.all(keys.map((key) => first.acquire(key)));
    const waiting = Promise.all(keys.map((key) => manager.acquire(key)));
    await redis.time.waitForResponses();
    await untilWaiting(first, 1, keys.at(-1));
    await Promise.all(before.map((lock) => lock.release()));
    await waiting;
    const watch = await redis.watch();
    await redis.time.advance(VIRTUAL.leaseMs / 2);
    const { sent } = await watch.take();
    expect(new Set(sent.flatMap(callsOf))).toEqual(new Set(['renew']));
  });

  it('sends at most 8 commands to renew a thousand locks', async (redis) => {
    const manager = await connected(redis, VIRTUAL);
    const locks = await Promise.all(Array.from({ length: 1_000 }, (_, index) => manager.acquire(`held ${index}`)));
    const watch = await redis.watch();
    await redis.time.advance(VIRTUAL.leaseMs);
    const { sent } = await watch.take();
    const calls = sent.flatMap(callsOf);
    expect(new Set(calls)).toEqual(new Set(['renew']));
    const renewals = calls.length;
    expect(renewals).toBeGreaterThanOrEqual(2_000);
    expect(sent.length).toBeLessThanOrEqual((8 * renewals) / locks.length);
    expect(locks.every(({ held }) => held)).toBe(true);
  });
});

/** Resolves when a new manager is connected and the server has the script. It writes no process reports. */
async function connected(redis: TestRedis, options: Parameters<TestRedis['manager']>[0] = {}): Promise<LockManager> {
  const manager = redis.manager({ leaseMs: LEASE_MS, diagnostics: false, drainMs: 0, ...options });
  // An attempt that may wait also opens the connection for notifications.
  await (await manager.acquire('warm-up')).release();
  return manager;
}

const CALLS: Readonly<Record<string, string>> = { r: 'renew', w: 'withdraw', i: 'inspect' };

/**
 * Returns the calls on claims that one command makes. The verbs of an attempt count as one. An `eval` counts as none:
 * it repeats an `evalsha` whose script the server did not know yet.
 */
function callsOf({ name, args }: RecordedCommand): string[] {
  if (name === 'eval') return [];
  if (name !== 'evalsha') return [name];
  const verbs = args[3 + Number(args[1])]!;
  return [...verbs].map((letter) => CALLS[letter] ?? 'attempt');
}
