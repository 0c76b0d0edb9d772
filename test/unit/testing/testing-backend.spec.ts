import { describe, expect, it } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { type Lock, Locked, LockLostError, LockManager, LockModule, LockService } from 'nestjs-locked';
import { TestingBackend } from 'nestjs-locked/testing';
import {
  captureError,
  advanceSeconds,
  CriticalSection,
  startApp,
  freezeTime,
  until,
} from '../../support/applications/apps.js';

const room = { current: new CriticalSection() };
let locks: Lock[] = [];

@Injectable()
class Orders {
  @Locked((id: string) => `order:${id}`, { waitMs: 0 })
  async ship(_id: string): Promise<string> {
    locks.push(LockService.current()!);
    await room.current.run();
    return 'shipped';
  }

  @Locked('stock', { mode: 'shared', waitMs: 0 })
  async count(): Promise<number> {
    return 1;
  }
}

async function application() {
  room.current = new CriticalSection();
  locks = [];
  const backend = new TestingBackend();
  const app = await startApp({ imports: [LockModule.forRoot({ backend, leaseMs: 60_000 })], providers: [Orders] });
  return { orders: app.get(Orders), service: app.get(LockService), backend };
}

describe('a TestingBackend that several applications share', () => {
  it('works on after one of them closes, and releases the keys that were made busy', async () => {
    const backend = new TestingBackend();
    const first = new LockManager({ backend });
    await backend.hold('a');
    await first.close();
    const second = new LockManager({ backend });
    await (await second.acquire('a', { waitMs: 0 })).release();
    const busy = await backend.hold('a');
    expect(await second.tryAcquire('a')).toBeNull();
    await busy.release();
    await second.close();
  });

  it('accepts two concurrent calls of lose for one key', async () => {
    const backend = new TestingBackend();
    const manager = new LockManager({ backend });
    const lock = await manager.acquire('a');
    await Promise.allSettled([backend.revoke('a'), backend.revoke('a')]);
    expect(lock.signal.aborted).toBe(true);
    await manager.close();
  });
});

describe('TestingBackend', () => {
  it('makes a key busy, and frees it again', async () => {
    const { orders, service, backend } = await application();
    room.current.open();
    const busy = await backend.hold('order:1');
    expect(await captureError(orders.ship('1'))).toMatchObject({ code: 'LOCK_NOT_ACQUIRED', key: 'order:1' });
    expect(await orders.ship('2')).toBe('shipped');
    expect((await service.inspect('order:1')).holders).toHaveLength(1);
    await busy.release();
    expect(await orders.ship('1')).toBe('shipped');
  });

  it('makes a key busy in a mode, and rejects a key that is already held', async () => {
    const { orders, backend } = await application();
    const reader = await backend.hold('stock', { mode: 'shared' });
    expect(await orders.count()).toBe(1);
    await reader.release();
    await using _ = await backend.hold('stock');
    expect(await captureError(orders.count())).toMatchObject({ code: 'LOCK_NOT_ACQUIRED' });
    expect(await captureError(backend.hold('stock'))).toMatchObject({
      message: expect.stringContaining('hold("stock") failed'),
    });
  });

  it('takes a lock, which its holder learns at once, and grants the next caller after the body has ended', async () => {
    const { orders, service, backend } = await application();
    const shipping = captureError(orders.ship('1'));
    await until(() => room.current.activeCount === 1);
    const next = service.acquire('order:1');
    await backend.revoke('order:1');
    expect(locks[0]!.signal.reason).toBeInstanceOf(LockLostError);
    expect(locks[0]!.signal.reason).toMatchObject({ reason: 'not-found' });
    room.current.open();
    expect(await shipping).toBe(locks[0]!.signal.reason);
    expect((await next).fencingToken).toBeGreaterThan(locks[0]!.fencingToken);
  });

  it('ends a lease, which its holder learns at the next renewal, and grants the next caller a larger token before', async () => {
    const { orders, backend } = await application();
    freezeTime();
    const shipping = captureError(orders.ship('1'));
    await advanceSeconds(1);
    await backend.expire('order:1');
    const other = await backend.hold('order:1');
    expect([locks[0]!.held, other.held]).toEqual([true, true]);
    expect(other.fencingToken).toBeGreaterThan(locks[0]!.fencingToken);
    await advanceSeconds(25);
    expect(locks[0]!.signal.reason).toMatchObject({ reason: 'not-found' });
    room.current.open();
    expect(await shipping).toBeInstanceOf(LockLostError);
    expect(other.held).toBe(true);
  });

  it('lists the held keys, and none after all calls have ended', async () => {
    const { orders, backend } = await application();
    const shipping = [orders.ship('2'), orders.ship('1')];
    await until(() => room.current.activeCount === 2);
    expect(await backend.heldKeys()).toEqual(['order:1', 'order:2']);
    expect(await backend.inspect('order:1')).toMatchObject([{ held: true, maxHolders: 1 }]);
    room.current.open();
    await Promise.all(shipping);
    expect(await backend.heldKeys()).toEqual([]);
  });

  it('names the held keys if a test takes a key that the application does not hold', async () => {
    const { orders, backend } = await application();
    expect(await captureError(backend.revoke('order:1'))).toMatchObject({
      message: expect.stringContaining('Locked keys: none'),
    });
    const shipping = orders.ship('1');
    await until(() => room.current.activeCount === 1);
    for (const wrong of [backend.revoke('order'), backend.expire('order')]) {
      expect(await captureError(wrong)).toMatchObject({
        message: 'The application does not hold "order". Locked keys: "order:1".',
      });
    }
    await using _ = await backend.hold('mine');
    expect(await captureError(backend.revoke('mine'))).toMatchObject({
      message: expect.stringContaining('does not hold'),
    });
    room.current.open();
    await shipping;
  });
});

describe('a reservation on a TestingBackend', () => {
  const target = { key: 'seat:7', owner: 'ann' };
  const options = { owner: 'ann', ttlMs: 600_000 };

  it('is listed, excludes hold, and outlasts its application', async () => {
    const backend = new TestingBackend();
    const first = new LockManager({ backend });
    await first.reserve('seat:7', options);
    await first.close();
    expect(await backend.heldKeys()).toEqual(['seat:7']);
    await expect(backend.hold('seat:7')).rejects.toThrow('already locked');
    const second = new LockManager({ backend });
    expect(await second.releaseReservation(target)).toBe(true);
    await second.close();
  });

  it.each(['expire', 'revoke'] as const)('is ended by %s, which during a run ends only the run', async (method) => {
    const { service, backend } = await application();
    await service.reserve('seat:7', options);
    await expect(service.runWithReservation(target, () => backend[method]('seat:7'))).rejects.toThrow(LockLostError);
    expect((await service.inspect('seat:7')).holders).toMatchObject([{ reservation: { owner: 'ann' } }]);
    await backend[method]('seat:7');
    expect([await service.releaseReservation(target), await backend.heldKeys()]).toEqual([false, []]);
  });
});
