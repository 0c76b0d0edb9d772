import { afterEach, describe, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { Test } from '@nestjs/testing';
import { getLockServiceToken, type Lock, LockConfigError, Locked, LockModule, LockService } from 'nestjs-locked';
import { attachLockService, TestingBackend, NoopLockService } from 'nestjs-locked/testing';
import { captureError, CriticalSection, startApp } from '../../support/applications/apps.js';
import { readSourceFiles } from '../../support/repository/source.js';

@Injectable()
class Visits {
  constructor(readonly room: CriticalSection) {}

  @Locked('room', { waitMs: 0 })
  async visit(): Promise<Lock | undefined> {
    await this.room.run();
    return LockService.current();
  }

  @Locked('room', { service: 'other', waitMs: 0 })
  async visitOther(): Promise<void> {}

  @Locked((key: string) => key)
  async of(_key: string): Promise<void> {}
}

/** Makes two visits at once. With locks, one of them rejects with LockNotAcquiredError. */
async function both(visits: Visits): Promise<(Lock | undefined)[]> {
  const visiting = [visits.visit(), visits.visit()];
  visits.room.open();
  return Promise.all(visiting);
}

const environment = { ...process.env };
afterEach(() => {
  process.env = { ...environment };
});

describe('NoopLockService', () => {
  it('runs all bodies at once, each with a lock object of its own', async () => {
    const visits = attachLockService(new Visits(new CriticalSection()), new NoopLockService());
    const [one, other] = await both(visits);
    expect(visits.room.maxConcurrent).toBe(2);
    expect([one?.key, other?.key]).toEqual(['room', 'room']);
    expect(new Set([one?.fencingToken, other?.fencingToken]).size).toBe(2);
  });

  it('grants every call of acquire, tryAcquire and run, even nested ones', async () => {
    const locks = new NoopLockService();
    const held = [await locks.acquire('a'), await locks.tryAcquire('a'), await locks.acquire(['a', 'b'])];
    expect(held.map((lock) => lock?.held)).toEqual([true, true, true]);
    expect(await locks.run('a', () => locks.run('a', { waitMs: 0 }, ({ key }) => key))).toBe('a');
    expect((await locks.inspect('a')).holders).toEqual([]);
  });

  it('gives fencing tokens that rise with every call', async () => {
    const locks = new NoopLockService();
    let last = 0n;
    for (let count = 0; count < 1_000; count += 1) {
      const { fencingToken } = await locks.acquire('a');
      expect(fencingToken).toBeGreaterThan(last);
      last = fencingToken;
    }
  });

  it('rejects invalid keys and options, as LockService does', async () => {
    const locks = new NoopLockService();
    expect(await captureError(attachLockService(new Visits(new CriticalSection()), locks).of(''))).toBeInstanceOf(
      LockConfigError,
    );
    expect(await captureError(locks.run('a', { waitMs: -1 }, () => undefined))).toBeInstanceOf(LockConfigError);
  });

  it('grants every reservation, and extends, releases and runs under any reservation', async () => {
    const locks = new NoopLockService();
    await locks.reserve('a', { owner: 'ann', ttlMs: 600_000 });
    const result = await locks.reserve('a', { owner: 'bob', ttlMs: 600_000 });
    if (!result.reserved) throw new Error('The key was not reserved.');
    expect((await locks.inspect('a')).holders).toEqual([]);
    for (const target of [result.reservation, result.reservation.handle, { key: 'a', owner: 'bob' }]) {
      expect(await locks.releaseReservation(target)).toBe(true);
      expect(await locks.extendReservation(target, { ttlMs: 1 })).toMatchObject({ key: 'a', owner: 'bob' });
      const runNested = (): Promise<string> => locks.runWithReservation(target, ({ key }) => key);
      expect(await locks.runWithReservation(target, { waitMs: 0 }, runNested)).toBe('a');
    }
  });

  it('takes lists of keys and reservations', async () => {
    const locks = new NoopLockService();
    const cart = ['b', 'a'].map((key) => ({ key, owner: 'ann' }));
    expect(await locks.reserve(['b', 'a'], { owner: 'ann', ttlMs: 1_000 })).toMatchObject({ reservations: cart });
    expect(await locks.extendReservation(cart, { ttlMs: 1_000 })).toMatchObject(cart);
    expect(await locks.runWithReservation(cart, { additionalKeys: 'c' }, ({ keys }) => keys)).toEqual(['a', 'b', 'c']);
    expect(await locks.releaseReservation(cart)).toBe(true);
  });

  it('rejects invalid reservations, as LockService does', async () => {
    const locks = new NoopLockService();
    const target = { key: 'a', owner: 'ann' };
    for (const call of [
      () => locks.reserve('a', { owner: '', ttlMs: 1_000 }),
      () => locks.extendReservation(target, { ttlMs: 0 }),
      () => locks.releaseReservation('damaged'),
      () => locks.releaseReservation(target, { timeoutMs: -1 }),
      () => locks.runWithReservation(target, { leaseMs: -1 }, () => undefined),
    ]) {
      await expect(call()).rejects.toThrow(LockConfigError);
    }
  });

  it('can replace the lock services of an application', async () => {
    const module = await Test.createTestingModule({
      imports: [LockModule.forRoot(), LockModule.forRoot({ name: 'other' })],
      providers: [Visits, CriticalSection],
    })
      .overrideProvider(LockService)
      .useValue(new NoopLockService())
      .overrideProvider(getLockServiceToken('other'))
      .useClass(NoopLockService)
      .compile();
    const visits = module.get(Visits);
    await both(visits);
    expect(visits.room.maxConcurrent).toBe(2);
    await module.close();
  });
});

describe('NoopLockService outside of tests', () => {
  it('throws LockConfigError in production', () => {
    process.env['NODE_ENV'] = 'production';
    expect(() => new NoopLockService()).toThrow(LockConfigError);
  });

  it('is not mentioned in the rest of the package', () => {
    const others = [...readSourceFiles('lib')].filter(
      ([path]) => !/^(testing\/|entries\/(conformance|testing)\.)/.test(path),
    );
    for (const [, text] of others) expect(text).not.toMatch(/testing\/|Unlocked[A-Z]\w*Service/);
  });

  it('cannot be enabled by the environment, because the library reads only three standard variables', () => {
    const read = [...readSourceFiles('lib')].flatMap(([path, text]) => {
      const names = text.match(/process\.env\W*\w*/g) ?? [];
      // The command has variables of its own, and runs in no application.
      const ofCommand = /\b(NESTJS_LOCKED_(URL|PREFIX|TABLE|DATABASE)|NO_COLOR)$/;
      return path === 'features/cli/main.ts' ? names.filter((name) => !ofCommand.test(name)) : names;
    });
    expect(read.length).toBeGreaterThan(0);
    expect(read.filter((name) => !/\b(NODE_ENV|npm_package_name|PGOPTIONS)$/.test(name))).toEqual([]);
  });

  it('does not affect other services and applications', async () => {
    attachLockService(new Visits(new CriticalSection()), new NoopLockService());
    const app = await startApp({ imports: [LockModule.forRoot()] });
    const visits = attachLockService(new Visits(new CriticalSection()), app.get(LockService));
    expect(await captureError(both(visits))).toMatchObject({ code: 'LOCK_NOT_ACQUIRED' });
    expect(await captureError(new Visits(new CriticalSection()).visit())).toBeInstanceOf(LockConfigError);
  });
});

describe('attachLockService', () => {
  it('gives real locks to an instance that was created with new', async () => {
    const backend = new TestingBackend();
    const locks = new LockService({ backend });
    const visits = attachLockService(new Visits(new CriticalSection()), locks);
    const busy = await backend.hold('room');
    for (const visiting of [visits.visit(), visits.visitOther()]) {
      expect(await captureError(visiting)).toMatchObject({ code: 'LOCK_NOT_ACQUIRED' });
    }
    await busy.release();
    await visits.visitOther();
    await locks.close();
  });

  it('accepts inherited @Locked methods, and rejects an instance without any', () => {
    class Special extends Visits {}
    const special = new Special(new CriticalSection());
    expect(attachLockService(special, new NoopLockService())).toBe(special);
    expect(() => attachLockService(new CriticalSection(), new NoopLockService())).toThrow(
      /CriticalSection has no @Locked method/,
    );
  });
});
