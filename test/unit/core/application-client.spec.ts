import { afterEach, expect, it, jest } from '@jest/globals';
import { LockManager } from 'nestjs-locked';
import type { LockBackend } from 'nestjs-locked/backend';
import { MemoryBackend } from 'nestjs-locked/memory';
import { INTERNALS } from '../../../lib/core/api/internals.js';
import { advanceSeconds, freezeTime } from '../../support/apps.js';

afterEach(() => void jest.useRealTimers());

it('a shutdown waits for a slow release before the application closes the client of the backend', async () => {
  freezeTime();
  const memory = new MemoryBackend();
  const steps: string[] = [];
  const backend: LockBackend = {
    name: 'slow',
    usesApplicationClient: true,
    records: memory.records,
    claim: (request) => {
      const claim = memory.claim(request);
      return {
        attempt: (options) => claim.attempt(options),
        renew: (leaseMs) => claim.renew(leaseMs),
        withdraw: async () => {
          await new Promise((resolve) => setTimeout(resolve, 2_000));
          steps.push('released');
          return claim.withdraw();
        },
      };
    },
    inspect: (key) => memory.inspect(key),
    list: (options) => memory.list(options),
    evict: (key, id) => memory.evict(key, id),
  };
  const locks = new LockManager({ backend });
  await locks.acquire('order');
  await locks.drain();
  void locks[INTERNALS].waitForWrites().then(() => steps.push('the client may close'));
  await advanceSeconds(3);
  expect(steps).toEqual(['released', 'the client may close']);
  await locks.close();
});
