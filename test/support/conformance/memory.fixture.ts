import { type LockBackend } from '../../../lib/core/contract/lock-backend.interface.js';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import type { Clock } from '../../../lib/utils/clock.js';
import type { FullFixture } from './full-fixture.interface.js';

/** Returns the fixture of the memory backend. All its clients share one object, as the callers of one process do. */
export function createMemoryFixture(name = 'memory', { clock }: { readonly clock?: Clock } = {}): FullFixture {
  const store = new MemoryBackend(clock === undefined ? { expires: true } : { clock, expires: true });
  const fixture: FullFixture = { name, connect: () => store, countLeftovers: () => countKeys(store) };
  return clock === undefined ? fixture : { ...fixture, clock };
}

/** Returns how many keys have a queue. */
export async function countKeys(store: Required<Pick<LockBackend, 'list'>>): Promise<number> {
  let keys = 0;
  for await (const _ of store.list()) keys += 1;
  return keys;
}
