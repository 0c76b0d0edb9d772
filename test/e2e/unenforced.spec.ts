import { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { describe, expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Locked, type LockEvent, LockManager, LockModule, LockService, type RunOptions } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { giveLocks, UnlockedLockService } from 'nestjs-locked/testing';
import { FencedTransactions } from 'nestjs-locked/transactions';
import { readPage, writePages } from '../../lib/overlaps/call-log.js';
import { KeyReplay } from '../../lib/overlaps/replay.js';
import { Checkout } from '../../sample/00-readme/look-first.js';
import { Network, outcome, World } from '../support/world.js';
import { Log, start } from '../support/apps.js';

type Planned = readonly [process: number, site: string, beginsAt: number, ms: number, options?: RunOptions];

/** Runs the calls of one key on two processes in virtual time. Returns their verdicts by site. */
async function verdicts(calls: readonly Planned[], world = new World()): Promise<Record<string, string>> {
  const events: LockEvent[] = [];
  const processes = [0, 1].map(
    () => new LockService({ backend: world.memory, enforce: false, waitMs: 1_000 }, { clock: world.clock }),
  );
  for (const locks of processes) locks.subscribe((event) => events.push(event));
  for (const [process, site, beginsAt, ms, options] of calls) {
    void world.after(beginsAt).then(() => processes[process]!.run('cart', { site, ...options }, () => world.after(ms)));
  }
  await world.clock.pass(90_000);
  expect(await world.memory.reports()).toEqual([]);
  return Object.fromEntries(
    events.map((event) => {
      if (event.type !== 'unenforced') throw new Error(`an event of a lock: ${event.type}`);
      const met = event.overlaps.map(({ ms, site }) => `${site} ${ms}`).join(', ');
      return [event.site, `${event.wouldBeRefused ? 'refused after' : 'waits'} ${event.wouldWaitMs}; ${met}`];
    }),
  );
}

describe('calls with enforce: false', () => {
  const [shared, two] = [{ mode: 'shared' }, { mode: { limit: 2 } }] as const;

  it.each<[string, readonly Planned[], Record<string, string>]>([
    [
      'one after the other',
      [
        [0, 'a', 0, 100],
        [1, 'b', 100, 100],
      ],
      { a: 'waits 0; ', b: 'waits 0; ' },
    ],
    [
      'that would have delayed a later one',
      [
        [0, 'a', 0, 100],
        [1, 'b', 40, 100],
        [0, 'c', 150, 10],
      ],
      { a: 'waits 0; b 60', b: 'waits 60; a 60', c: 'waits 50; ' },
    ],
    [
      'of which one would have been refused',
      [
        [0, 'a', 0, 1_500],
        [1, 'b', 100, 900],
        [1, 'c', 1_200, 10],
      ],
      { a: 'waits 0; b 900, c 10', b: 'refused after 1000; a 900', c: 'waits 300; a 10' },
    ],
    [
      'beside a long one',
      [
        [0, 'a', 0, 60_000],
        [1, 'b', 30_000, 10, { waitMs: Infinity }],
      ],
      { a: 'waits 0; b 10', b: 'waits 30000; a 10' },
    ],
    [
      'of readers and a writer',
      [
        [0, 'a', 0, 100, shared],
        [1, 'b', 10, 100, shared],
        [1, 'c', 105, 10],
      ],
      { a: 'waits 0; ', b: 'waits 0; c 5', c: 'waits 5; b 5' },
    ],
    [
      'with a limit',
      [
        [0, 'a', 0, 100, two],
        [1, 'b', 10, 100, two],
        [0, 'c', 20, 10, two],
      ],
      { a: 'waits 0; c 10', b: 'waits 0; c 10', c: 'waits 80; a 10, b 10' },
    ],
  ])('get their verdicts: %s', async (_name, calls, expected) => {
    expect(await verdicts(calls)).toEqual(expected);
  });

  it('are still compared within their process while the backend does not answer', async () => {
    const world = new World();
    world.memory.publish = () => new Promise(() => undefined);
    expect(
      await verdicts(
        [
          [0, 'a', 0, 100],
          [0, 'b', 50, 100],
          [1, 'c', 50, 100],
        ],
        world,
      ),
    ).toEqual({ a: 'waits 0; b 50', b: 'waits 50; a 50', c: 'waits 0; ' });
  });

  it('do not wait for calls that another process tells of long after their end', () => {
    const replay = new KeyReplay();
    const terms = { site: 'a', maxHolders: 1, waitMs: 20_000, isRunning: false };
    const waits: number[] = [];
    const addOwn = (begunAt: number, ms: number): void =>
      replay.add({ ...terms, begunAt, endedAt: begunAt + ms }, ({ wouldWaitMs }) => waits.push(wouldWaitMs));
    addOwn(9_900, 200);
    replay.advance(10_000);
    replay.add({ ...terms, begunAt: 1_000, endedAt: 4_000 });
    addOwn(10_500, 10);
    replay.advance(20_000);
    expect(waits).toEqual([0, 0]);
  });

  it('are observed again after a crowd that came while the backend was slow', async () => {
    const world = new World();
    const locks = new LockService({ backend: world.memory, enforce: false }, { clock: world.clock });
    const sites: unknown[] = [];
    locks.subscribe(({ site }) => sites.push(site));
    await locks.run('a', () => undefined);
    await world.clock.pass(9_000);
    // The last round before the counter would rest.
    jest.spyOn(world.memory, 'reports').mockImplementationOnce(() => world.after(30_000).then(() => []));
    await world.clock.pass(1_500);
    for (let calls = 0; calls < 4_000; calls += 1) await locks.run('a', () => undefined);
    await world.clock.pass(60_000);
    await locks.run('a', { site: 'late' }, () => undefined);
    await world.clock.pass(10_000);
    expect(sites.at(-1)).toBe('late');
  });

  it('fit into reports, whatever their sites are', () => {
    const terms = {
      hash: 'abcdefgh',
      maxHolders: Infinity,
      waitMs: 20_000,
      begunAt: 1e12,
      endedAt: 2e12,
      isRunning: false,
    };
    const calls = Array.from({ length: 1_000 }, (_, number) => ({
      number: number + 1e12,
      site: 'ü'.repeat(number % 100),
      ...terms,
    }));
    const pages = writePages({ process: 'p'.repeat(36), round: 1, calls }, 2e12);
    expect(Math.max(...pages.map((page) => Buffer.byteLength(page)))).toBeLessThanOrEqual(4_000);
    expect(pages.flatMap((page) => readPage(page).calls)).toEqual(calls);
  });

  it('run at once beside the holder, without a request, and after the shutdown', async () => {
    const backend = new Network(new MemoryBackend());
    const app = await start({ imports: [LockModule.forRoot({ backend })], providers: [Checkout] });
    await app.get(LockService).acquire('cart:7');
    backend.calls.length = 0;
    expect([await app.get(Checkout).pay('7'), backend.calls]).toEqual(['paid 7', []]);
    await app.get(LockService).close();
    expect(await app.get(Checkout).pay('7')).toBe('paid 7');
    expect(await giveLocks(new Checkout(), new UnlockedLockService()).pay('8')).toBe('paid 8');
  });

  it('do not fail for a wrong key or a nested call, but say once that they would', async () => {
    @Injectable()
    class Cart {
      @Locked((cart: { id: string }) => `cart:${cart.id}`)
      async merge(_cart: { id: string }): Promise<string> {
        return 'merged';
      }

      @Locked('cart:7')
      async pay(): Promise<string> {
        return this.merge({ id: '7' });
      }
    }
    for (const [call, problem] of [
      [(cart: Cart) => cart.merge(undefined as never), 'TypeError'],
      [(cart: Cart) => cart.merge({} as never), 'made of a value that is undefined'],
      [(cart: Cart) => cart.pay(), 'Set reentrant: true'],
    ] as const) {
      const log = new Log();
      const app = await start({ imports: [LockModule.forRoot({ enforce: false })], providers: [Cart] }, log);
      expect([await call(app.get(Cart)), await call(app.get(Cart))]).toEqual(['merged', 'merged']);
      expect(log.warnings.filter((each) => each.includes('enforce: false'))).toEqual([
        expect.stringContaining(problem),
      ]);
    }
  });

  it('do not let a nested call, a leader or acquire go without its lock', async () => {
    const world = new World();
    await world.process().locks.acquire('cart');
    const locks = new LockService({ backend: world.memory, enforce: false }, { clock: world.clock });
    const nested = outcome(locks.run('cart', () => locks.run('cart', { enforce: true, reentrant: true }, () => 'ran')));
    const others = [outcome(locks.acquire('cart')), outcome(locks.lead('cart', () => undefined))];
    await world.clock.pass(1_000);
    expect([nested, ...others].map(({ state }) => state)).toEqual(['pending', 'pending', 'pending']);
    await expect(new LockManager({ backend: world.memory }).run('a', { enforce: false }, () => 1)).rejects.toThrow(
      'needs the LockService',
    );
  });

  it('do not hide the lock of their caller, and run with a wrong key', async () => {
    const locks = new LockService({ backend: new MemoryBackend() });
    await locks.run('a', async (outer) => {
      expect(await locks.run('', { enforce: false }, () => LockService.current())).toBe(outer);
    });
    expect(await locks.run('a', { enforce: false }, () => LockService.current()?.fencingToken)).toBe(0n);
    await locks.close();
  });

  it('of a crowd are each compared with a hundred others at most', () => {
    const replay = new KeyReplay();
    let looks = 0;
    for (let begunAt = 0; begunAt < 3_000; begunAt += 1) {
      const times = { begunAt, endedAt: 10_000 };
      replay.add({
        site: 'a',
        maxHolders: Infinity,
        waitMs: 0,
        ...times,
        get isRunning() {
          return (looks += 1) < 0;
        },
      });
    }
    replay.advance(20_000);
    expect(looks).toBeLessThan(3_000 * 300);
  });

  it('open their transaction without a fence, or join the open one', async () => {
    const steps: string[] = [];
    const run = async <T>(body: () => Promise<T>): Promise<T> => (
      steps.push('begin'),
      body().finally(() => steps.push('commit'))
    );
    const transactions = new FencedTransactions({
      run,
      query: async (sql) => steps.push(sql),
      isActive: () => steps.length === 1,
    });
    const locks = new LockService({ backend: new MemoryBackend(), enforce: false, transactions });
    await locks.run('a', { transaction: true }, () => locks.run('b', { transaction: true }, () => steps.push('work')));
    expect(steps).toEqual(['begin', 'work', 'commit']);
    await locks.close();
  });

  it('return a stream from a transaction, and say that they would fail', async () => {
    @Injectable()
    class Files {
      @Locked('file', { enforce: false, transaction: true })
      async open(): Promise<Readable> {
        return Readable.from(['all of it']);
      }
    }
    const transactions = new FencedTransactions({
      run: (body) => body(),
      query: async () => [],
      isActive: () => false,
    });
    const log = new Log();
    const app = await start({ imports: [LockModule.forRoot({ transactions })], providers: [Files] }, log);
    expect(await text(await app.get(Files).open())).toBe('all of it');
    expect(log.warnings.at(-1)).toContain('would fail: With transaction: true, a method cannot return a stream');
  });

  it('leave a stream to a reader that comes late', async () => {
    class Files {
      @Locked('file', { enforce: false })
      async open(): Promise<Readable> {
        return Readable.from(['all of it']);
      }
    }
    jest.useFakeTimers();
    const locks = new LockService({ backend: new MemoryBackend() });
    const stream = await giveLocks(new Files(), locks).open();
    await jest.advanceTimersByTimeAsync(30_000);
    jest.useRealTimers();
    expect(await text(stream)).toBe('all of it');
    await locks.close();
  });
});
