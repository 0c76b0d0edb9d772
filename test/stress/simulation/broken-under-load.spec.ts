import { join } from 'node:path';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { describe, expect, it } from '@jest/globals';
import { NotSentError } from '../../../lib/entries/backend.js';
import { MemoryBackend } from '../../../lib/entries/memory.js';
import type { LockBackend } from '../../../lib/core/contract/lock-backend.interface.js';
import { TYPESCRIPT_OPTIONS } from '../../support/conformance/conformance-process-args.js';
import type { FullFixture } from '../../support/conformance/full-fixture.interface.js';
import { createMemoryFixture } from '../../support/conformance/memory.fixture.js';
import { collectCases } from '../../support/suites/collect-cases.js';
import type { IdleClock } from '../../support/time/idle-clock.js';
import { type BackendBug, createBrokenFixture } from '../../simulation/conformance/broken-backend.js';

const OVERLOAD = 'overload refuses new callers with LockBackendError, and costs no held lock';
const MANY_LOCKS = 'many held locks are all renewed, and free keys are granted meanwhile';
const SLICES = 'a job that blocks the event loop in slices keeps its lock';
const EXIT = 'a process continues after many calls of run, and exits without close';

/** Runs the case with this name. */
function runCase(fixture: FullFixture, name: string): Promise<void> {
  return collectCases(fixture, { only: [{ name }] })[0]!.run();
}

/** Returns a function that waits until a server has served the earlier requests, and then this one. */
function createSerialServer(clock: IdleClock, requestMs: number): () => Promise<void> {
  let lastResponse = Promise.resolve();
  return () => (lastResponse = lastResponse.then(() => clock.after(requestMs)));
}

describe('the cases of load in the conformance suite', () => {
  const runBroken = (bug: BackendBug, name: string): Promise<void> =>
    runCase({ ...createBrokenFixture('broken', bug), maxHeldLocks: 500 }, name);

  it.each([OVERLOAD, MANY_LOCKS])('pass a correct backend in %s', (name) => runBroken(() => ({}), name));

  it('notice that renewals wait behind all attempts', async () => {
    const bug: BackendBug = (_, clock) => {
      const serve = createSerialServer(clock, 20);
      return {
        claim: (claim) => ({
          attempt: (options) => serve().then(() => claim.attempt(options)),
          renew: (leaseMs) => serve().then(() => claim.renew(leaseMs)),
        }),
      };
    };
    await expect(runBroken(bug, OVERLOAD)).rejects.toThrow('1 of 1 locks were lost');
  });

  it('notice that overload is reported as contention', async () => {
    const bug: BackendBug = (_, clock) => {
      let inFlight = 0;
      return {
        claim: (claim) => ({
          attempt: async (options) => {
            if (inFlight >= 100) return { held: false, ahead: 1, retryAfterMs: 100 };
            inFlight += 1;
            await clock.after(1);
            inFlight -= 1;
            return claim.attempt(options);
          },
        }),
      };
    };
    await expect(runBroken(bug, OVERLOAD)).rejects.toThrow('LockNotAcquiredError');
  });

  it('notice that overload leaves claims behind', async () => {
    const bug: BackendBug = (_, clock) => {
      let claims = 0;
      return {
        claim: (claim) => {
          const isDropped = (claims += 1) === 500;
          return {
            attempt: async (options) => {
              const status = await claim.attempt(options);
              await clock.after(1);
              if (isDropped) throw new NotSentError(new Error('overloaded'));
              return status;
            },
          };
        },
      };
    };
    await expect(runBroken(bug, OVERLOAD)).rejects.toThrow('entries left in the store');
  });

  it('notice that renewals are too slow for many locks', async () => {
    const bug: BackendBug = (_, clock) => {
      const serve = createSerialServer(clock, 40);
      return { claim: (claim) => ({ renew: (leaseMs) => serve().then(() => claim.renew(leaseMs)) }) };
    };
    await expect(runBroken(bug, MANY_LOCKS)).rejects.toThrow('of 500 locks were lost');
  });

  it('notice that many held locks keep a free key from being granted', async () => {
    const bug: BackendBug = () => {
      let hasRenewed = false;
      return {
        claim: (claim) => ({
          attempt: (options) => (hasRenewed ? Promise.reject(new Error('no connection')) : claim.attempt(options)),
          renew: (leaseMs) => {
            hasRenewed = true;
            return claim.renew(leaseMs);
          },
        }),
      };
    };
    await expect(runBroken(bug, MANY_LOCKS)).rejects.toThrow('no connection');
  });

  it('notice a timeout that counts the time in which the event loop was blocked', async () => {
    const store = new MemoryBackend({ expires: true });
    const connect: FullFixture['connect'] = ({ commandTimeoutMs = Infinity }): LockBackend => ({
      name: 'broken',
      claim: (request) => {
        const claim = store.claim(request);
        return {
          ...claim,
          renew: async (leaseMs) => {
            const sentAt = performance.now();
            await yieldToEventLoop();
            if (performance.now() - sentAt > commandTimeoutMs) throw new Error('timed out');
            return claim.renew(leaseMs);
          },
        };
      },
      records: store.records,
      inspect: (key) => store.inspect(key),
      list: (options) => store.list(options),
      evict: (key, id) => store.evict(key, id),
    });
    await expect(runCase({ name: 'broken', connect, leaseMs: 10 }, SLICES)).rejects.toThrow('locks were lost');
  });
});

describe('the cases of process exit in the conformance suite', () => {
  const createFixture = (mistake: 'exits' | 'stays'): FullFixture => ({
    ...createMemoryFixture(),
    leaseMs: 10,
    getChildProcessArgs: () => [...TYPESCRIPT_OPTIONS, join(import.meta.dirname, 'broken-backend.process.ts'), mistake],
  });

  it.each(collectCases(createFixture('exits'), { only: ['process-exit'], except: ['reservations'] }))(
    'notice an exit with code 0 during a release in: $name',
    ({ run }) => expect(run()).rejects.toThrow('exited with code 0 before the end of its task'),
  );

  it('notice a process that does not exit', async () => {
    await expect(runCase(createFixture('stays'), EXIT)).rejects.toThrow('the process exits by itself');
  });
});
