import { beforeEach, describe, expect, it } from '@jest/globals';
import { Locked, type LockError, type LockManager } from 'nestjs-locked';
import { attachLockService } from 'nestjs-locked/testing';
import { type ClusterProcess, TestCluster } from '../../support/backends/test-cluster.js';

const OPTIONS = { waitMs: 100 };

class Stock {
  @Locked('shelf', OPTIONS)
  async move(): Promise<void> {}

  @Locked('cart', OPTIONS)
  @Locked('shelf', OPTIONS)
  async pack(): Promise<void> {}

  @Locked('shelf', OPTIONS)
  async *list(): AsyncGenerator<never> {}
}

let world: TestCluster;
let replica: ClusterProcess;
let stock: Stock;

beforeEach(() => {
  world = new TestCluster();
  replica = world.process();
  stock = new Stock();
  attachLockService(stock, replica.locks);
});

async function checkout(work: () => Promise<unknown>): Promise<void> {
  await work();
}

async function restock(work: () => Promise<unknown>): Promise<void> {
  await work();
}

/** Lets the call fail, and returns the code of its error and the callers that its stack names. */
async function trace(call: Promise<unknown>): Promise<{ code: string; callers: string[] }> {
  const [error] = await Promise.all([call.catch((caught: unknown) => caught), world.clock.advance(60_000)]);
  const { code, stack = '' } = error as LockError;
  return { code, callers: stack.match(/(?<=at (async )?)(checkout|restock)\b/g) ?? [] };
}

const FORMS: Record<string, (locks: LockManager) => Promise<unknown>> = {
  'run()': (locks) => locks.run('shelf', OPTIONS, () => undefined),
  'run() without a wait': (locks) => locks.run('shelf', { waitMs: 0 }, () => undefined),
  'run() with a list': (locks) => locks.run(['cart', 'shelf'], OPTIONS, () => undefined),
  'acquire()': (locks) => locks.acquire('shelf', OPTIONS),
  '@Locked': () => stock.move(),
  'two stacked decorators': () => stock.pack(),
  'a locked generator': () => stock.list().next(),
};

describe('the stack of a lock error', () => {
  it.each(Object.entries(FORMS))('leads to the caller of %s if the key is busy', async (_form, call) => {
    await world.process().locks.acquire('shelf');
    expect(await trace(checkout(() => call(replica.locks)))).toEqual({
      code: 'LOCK_NOT_ACQUIRED',
      callers: ['checkout'],
    });
  });

  it.each(
    Object.entries<(typeof FORMS)[string]>({
      ...FORMS,
      'tryAcquire()': (locks) => locks.tryAcquire('shelf'),
      'reserve()': (locks) => locks.reserve('shelf', { owner: 'ann', ttlMs: 1_000 }),
      'runWithReservation()': (locks) => locks.runWithReservation({ key: 'shelf', owner: 'ann' }, () => undefined),
    }),
  )('leads to the caller of %s in an outage', async (_form, call) => {
    replica.network.fault = () => 'not sent';
    expect(await trace(checkout(() => call(replica.locks)))).toEqual({ code: 'LOCK_BACKEND', callers: ['checkout'] });
  });

  it('keeps the caller of a nested call when it passes through the outer lock', async () => {
    const { locks } = replica;
    await world.process().locks.acquire('shelf');
    const { callers } = await trace(locks.run('cart', () => restock(() => locks.run('shelf', OPTIONS, () => 1))));
    expect(callers).toEqual(['restock']);
  });

  it('stays as it is if a listener has frozen the error', async () => {
    replica.locks.subscribe((event) => 'error' in event && Object.freeze(event.error));
    replica.network.fault = () => 'not sent';
    // The error of a list takes long enough for the listener to see it first.
    const call = checkout(() => replica.locks.run(['cart', 'shelf'], OPTIONS, () => undefined));
    expect(await trace(call)).toEqual({ code: 'LOCK_BACKEND', callers: [] });
  });

  it('names none of the callers that share a loss, even if the application has frozen it', async () => {
    const call = checkout(() =>
      replica.locks.run('shelf', { maxHoldMs: 10 }, ({ signal }) =>
        world.after(20).then(() => Object.freeze(signal.reason)),
      ),
    );
    expect(await trace(call)).toEqual({ code: 'LOCK_LOST', callers: [] });
  });
});
