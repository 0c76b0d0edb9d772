import { randomUUID } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { LockManager } from 'nestjs-locked';
import { NestLocksStore } from 'nestjs-locked/nestjs-locks';
import { type BackendAddress, openBackend } from '../../../support/backends/backend-address.js';
import { TestProcess } from '../../../support/processes/test-process.js';
import { until } from '../../../support/time/until.js';

type Store = Pick<NestLocksStore, 'acquire' | 'renew' | 'release'>;

const SHORT = 3_000;
const LONG = 600_000;
const REFUSED = { acquired: false };

async function getToken(acquiring: ReturnType<Store['acquire']>): Promise<number> {
  const result = await acquiring;
  if (!result.acquired) throw new Error(`not acquired: ${JSON.stringify(result)}`);
  return result.fencingToken;
}

/** The rules of the stores of `@nestjs/locks`, each with a key of its own. */
const RULES: Readonly<Record<string, (one: Store, other: Store, key: string) => Promise<void>>> = {
  async 'one of many callers gets the lock, and is refused itself a second time'(one, other, key) {
    const results = await Promise.all(
      Array.from({ length: 16 }, (_, n) => (n % 2 ? one : other).acquire(key, `${n}`, LONG)),
    );
    const winner = results.findIndex(({ acquired }) => acquired);
    expect(results.filter(({ acquired }) => acquired)).toHaveLength(1);
    const store = winner % 2 ? one : other;
    expect([await store.acquire(key, `${winner}`, LONG), await store.release(key, `${winner}`)]).toEqual([
      REFUSED,
      true,
    ]);
  },

  async 'tokens are safe integers that rise, also after a release'(one, other, key) {
    let last = 0;
    for (const store of [one, other, other, one]) {
      const token = await getToken(store.acquire(key, 'a', LONG));
      expect([Number.isSafeInteger(token), token > last, await store.release(key, 'a')]).toEqual([true, true, true]);
      last = token;
    }
  },

  async 'only the owner renews and releases, and not after its release'(one, other, key) {
    await getToken(one.acquire(key, 'a', LONG));
    const ofOthers = [await one.renew(key, 'b', LONG), await one.release(key, 'b'), await other.release(key, 'b')];
    expect([ofOthers, await other.acquire(key, 'b', LONG)]).toEqual([[false, false, false], REFUSED]);
    const ofOwner = [await one.renew(key, 'a', LONG), await one.release(key, 'a')];
    expect([...ofOwner, await one.renew(key, 'a', LONG), await one.release(key, 'a')]).toEqual([
      true,
      true,
      false,
      false,
    ]);
  },

  async 'an expired lock does not exist for any method'(one, other, key) {
    const first = await getToken(one.acquire(key, 'a', 1));
    await sleep(SHORT);
    expect([await one.renew(key, 'a', LONG), await one.release(key, 'a')]).toEqual([false, false]);
    expect(await getToken(other.acquire(key, 'b', LONG))).toBeGreaterThan(first);
  },

  async 'a renewal may make the lock last longer, or shorter'(one, other, key) {
    await getToken(one.acquire(key, 'a', SHORT));
    expect([await one.renew(key, 'a', 4 * 604_800_000), await other.acquire(key, 'b', LONG)]).toEqual([true, REFUSED]);
    await sleep(2.5 * SHORT);
    expect([await other.acquire(key, 'b', LONG), await one.renew(key, 'a', 100)]).toEqual([REFUSED, true]);
    await sleep(SHORT);
    await getToken(other.acquire(key, 'b', LONG));
  },

  async 'keys of any Unicode are kept apart'(one, other, key) {
    const long = '界'.repeat(450);
    for (const end of ['a', 'A', 'a ', '\u00e9', 'e\u0301', '\0', '\ud800', '\ud801', '🔒', `${long}1`, `${long}2`]) {
      await getToken(one.acquire(key + end, 'a', LONG));
      expect(await other.acquire(key + end, 'b', LONG)).toEqual(REFUSED);
    }
  },
};

/** Describes the store on the server with this address, which is known when the tests run. */
export function describeStore(address: () => BackendAddress): void {
  const ends: (() => Promise<unknown>)[] = [];
  afterAll(() => Promise.all(ends.map((end) => end())));

  async function here(): Promise<Store> {
    const store = new NestLocksStore(await openBackend(address(), 5_000));
    ends.push(() => store.onApplicationShutdown());
    return store;
  }

  async function elsewhere(): Promise<Store & { kill(): Promise<void> }> {
    const child = new TestProcess(join(import.meta.dirname, 'store.process.ts'), [JSON.stringify(address())]);
    ends.push(() => child.stop());
    await until('the process is ready', () => child.lines.includes('ready'));
    const call =
      (method: string) =>
      (...args: unknown[]) =>
        child.request([method, ...args]) as Promise<never>;
    return { acquire: call('acquire'), renew: call('renew'), release: call('release'), kill: () => child.stop() };
  }

  describe.each([
    ['within one process', here],
    ['over several processes', elsewhere],
  ])('%s', (_name, open) => {
    let stores: [Store, Store];
    beforeAll(async () => {
      stores = await Promise.all([open(), open()]);
      // The first call connects, and may create the table.
      for (const store of stores) {
        await until('the store has connected', async () => (await store.acquire(randomUUID(), 'a', LONG)).acquired);
      }
    });
    it.concurrent.each(Object.keys(RULES))('%s', (rule) => RULES[rule]!(...stores, randomUUID()));
  });

  it.concurrent(
    'the lock of a killed process lasts for its ttl, and is then free for a process that never looked',
    async () => {
      const [killed, before, after] = await Promise.all([elsewhere(), here(), here()]);
      const [short, long] = [randomUUID(), randomUUID()];
      await getToken(killed.acquire(long, 'a', LONG));
      const token = await getToken(killed.acquire(short, 'a', SHORT));
      await killed.kill();
      expect(await before.acquire(long, 'b', LONG)).toEqual(REFUSED);
      // etcd deletes the key after twice the time, and looks for such keys twice a second.
      await sleep(address().kind === 'etcd' ? 2 * SHORT + 3_000 : 1.02 * SHORT);
      expect(await getToken(after.acquire(short, 'b', LONG))).toBeGreaterThan(token);
    },
  );

  it.concurrent(
    'its locks and those of a lock manager exclude each other, and can be inspected and taken away',
    async () => {
      const [store, key] = [await here(), randomUUID()];
      const locks = new LockManager({ backend: await openBackend(address(), 5_000) });
      ends.push(() => locks.close());
      const token = await getToken(store.acquire(key, 'a', LONG));
      expect(await locks.tryAcquire(key, { backendTimeoutMs: 60_000 })).toBeNull();
      const [holder] = (await locks.inspect(key)).holders;
      expect(holder).toMatchObject({
        fencingToken: String(BigInt(token) << 10n),
        process: { pid: process.pid, operation: '@nestjs/locks' },
      });
      const waiting = locks.acquire(key, { waitMs: 60_000 });
      expect([await locks.forceRelease(key, holder!), await store.renew(key, 'a', LONG)]).toEqual([true, false]);
      const lock = await waiting;
      expect([lock.fencingToken > BigInt(token) << 10n, await store.acquire(key, 'b', LONG)]).toEqual([true, REFUSED]);
      await lock.release();
      expect(BigInt(await getToken(store.acquire(key, 'b', LONG))) << 10n).toBeGreaterThan(lock.fencingToken);
    },
  );
}
