import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { Injectable } from '@nestjs/common';
import { LeaderElection, type Lock, Locked, LockModule, LockService } from 'nestjs-locked';
import { attachLockService, TestingBackend } from 'nestjs-locked/testing';
import { advanceSeconds, freezeTime, LogCollector, startApp } from '../support/applications/apps.js';

/** The code of a leader. It may set `stop`, which only the decorator calls. */
type Work = (lock: Lock, leader: { readonly locks: LockService; stop?: () => unknown }) => unknown;

let steps: number;
let terms: Lock[];
let log: LogCollector;

beforeEach(() => {
  freezeTime();
  [steps, terms, log] = [0, [], new LogCollector()];
});

const pause = (ms = 100): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** Makes a step ten times a second for as long as `continues` is true, unless `mayWork` is false. */
async function loop(continues: () => boolean, mayWork = (): boolean => true): Promise<void> {
  for (; continues(); await pause()) if (mayWork()) steps += 1;
}

async function startDecorator(work: Work): Promise<void> {
  @Injectable()
  @LeaderElection('poller')
  class Poller {
    stop?: () => unknown;
    constructor(readonly locks: LockService) {}

    onLeadershipAcquired(lock: Lock): unknown {
      terms.push(lock);
      return work(lock, this);
    }

    onLeadershipLost(): unknown {
      return this.stop?.();
    }
  }
  await startApp({ imports: [createModule()], providers: [Poller] }, log);
}

async function startCallback(work: Work): Promise<void> {
  const locks = (await startApp({ imports: [createModule()] }, log)).get(LockService);
  void locks.runAsLeader('poller', (lock) => (terms.push(lock), work(lock, { locks })));
}

const createModule = () => LockModule.forRoot({ backend: new TestingBackend(), drainMs: 0 });

/** Corrects the clock, and expects that exactly one loop works afterwards. */
async function expectWorkAfterJump(expectedTerms: number): Promise<void> {
  await advanceSeconds(1);
  jest.setSystemTime(Date.now() + 300);
  await advanceSeconds(30);
  steps = 0;
  await advanceSeconds(1);
  expect({ steps, terms: terms.length, errors: log.errors }).toEqual({ steps: 10, terms: expectedTerms, errors: [] });
}

const AWAITED_FORMS: [form: string, terms: number, work: Work][] = [
  ['loops over held', 2, (lock) => loop(() => lock.held)],
  ['loops over remainingMs', 2, (lock) => loop(() => lock.remainingMs > 1_000)],
  ['cleans up after a loop over held', 2, (lock) => loop(() => lock.held).then(() => pause(5_000))],
  [
    'loops over held in a reentrant call',
    2,
    (_, { locks }) => locks.run('poller', { reentrant: true }, (nested) => loop(() => nested.held)),
  ],
  ['loops over its signal', 1, (lock) => loop(() => !lock.signal.aborted)],
  [
    'skips a step on held',
    1,
    (lock) =>
      loop(
        () => !lock.signal.aborted,
        () => lock.held,
      ),
  ],
];

describe('after a clock jump', () => {
  it.each(AWAITED_FORMS)('a callback that %s works, in term %i', async (_form, expectedTerms, work) => {
    await startCallback(work);
    await expectWorkAfterJump(expectedTerms);
  });

  it.each<(typeof AWAITED_FORMS)[number]>([
    ...AWAITED_FORMS,
    ['does not await its loop over held', 2, (lock) => void loop(() => lock.held)],
    [
      'leaves a loop over its signal to the stop hook',
      2,
      (lock, leader) => {
        const running = loop(
          () => !lock.signal.aborted,
          () => lock.held,
        );
        leader.stop = () => running;
      },
    ],
    [
      'loops until the stop hook is called',
      1,
      (lock, leader) => {
        let isRunning = true;
        leader.stop = () => (isRunning = false);
        return loop(
          () => isRunning,
          () => lock.held,
        );
      },
    ],
    [
      'only logs its lock',
      1,
      (lock) =>
        void loop(
          () => !lock.signal.aborted,
          () => JSON.stringify(lock) !== '',
        ),
    ],
  ])('a start hook that %s works, in term %i', async (_form, expectedTerms, work) => {
    await startDecorator(work);
    await expectWorkAfterJump(expectedTerms);
  });

  it('the signal names the jump as the reason', async () => {
    await startDecorator((lock) => loop(() => lock.held));
    await expectWorkAfterJump(2);
    expect(terms[0]!.signal.reason).toMatchObject({ reason: 'clock-jump' });
  });

  it.each<[string, (locks: LockService, jump: () => void) => unknown]>([
    ['no other lock', (_, jump) => jump()],
    ['a list of keys', (locks, jump) => (jump(), locks.run(['poller', 'row'], { reentrant: true }, () => undefined))],
    [
      'stacked locks',
      async (locks, jump) => {
        class Rows {
          @Locked('poller', { reentrant: true })
          @Locked(() => (jump(), 'row'))
          async update(): Promise<void> {}
        }
        const rows = new Rows();
        attachLockService(rows, locks);
        await rows.update();
      },
    ],
  ])('a callback with %s completes if it has not looked at held', async (_name, call) => {
    await startCallback((_, { locks }) => call(locks, () => jest.setSystemTime(Date.now() + 300)));
    await advanceSeconds(30);
    expect([terms.length, log.errors]).toEqual([1, []]);
  });
});
