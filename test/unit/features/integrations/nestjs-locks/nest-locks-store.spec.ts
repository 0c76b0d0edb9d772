import { expect, it } from '@jest/globals';
import { MemoryBackend } from 'nestjs-locked/memory';
import { NestLocksStore } from 'nestjs-locked/nestjs-locks';

it('another store renews and releases a lock after the store that acquired it has shut down', async () => {
  const backend = new MemoryBackend();
  const [one, other] = [new NestLocksStore(backend), new NestLocksStore(backend)];
  await one.acquire('k', 'a', 600_000);
  await one.onApplicationShutdown();
  expect(await other.acquire('k', 'a', 600_000)).toEqual({ acquired: false });
  expect([await other.renew('k', 'a', 600_000), await other.release('k', 'a')]).toEqual([true, true]);
  await other.onApplicationShutdown();
});

it.each([
  ['empty', '', ' '],
  ['long', `${'x'.repeat(256)}1`, `${'x'.repeat(256)}2`],
  ['not well-formed', '\ud800', '\ud801'],
])('an owner that is %s is accepted, and is kept apart from a similar one', async (_name, owner, similar) => {
  const store = new NestLocksStore(new MemoryBackend());
  expect(await store.acquire('k', owner, 600_000)).toMatchObject({ acquired: true });
  expect([await store.release('k', similar), await store.release('k', owner)]).toEqual([false, true]);
  await store.onApplicationShutdown();
});
