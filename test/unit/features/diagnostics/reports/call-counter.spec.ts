import { once } from 'node:events';
import { beforeEach, describe, expect, it, jest } from '@jest/globals';
import { INTERNALS } from '../../../../../lib/core/api/internals.js';
import { type Lock, LockConfigError, LockManager, type RunOptions } from '../../../../../lib/core/index.js';
import { CallCounter } from '../../../../../lib/features/diagnostics/reports/call-counter.js';
import { OUTCOMES, sum } from '../../../../../lib/features/diagnostics/reports/operation-report.js';
import { jobOperations } from '../../../../../lib/features/jobs/records/job-operations.js';
import { TestCluster, trackPromise } from '../../../../support/backends/test-cluster.js';

const hang = (): Promise<never> => new Promise(() => undefined);
const done = (): void => undefined;
const ignore = (): void => undefined;
const operation = 'A.a';

let world: TestCluster;
let locks: LockManager;
let network: ReturnType<TestCluster['process']>['network'];
let counter: CallCounter;

beforeEach(async () => {
  world = new TestCluster();
  ({ locks, network } = world.process());
  counter = new CallCounter(world.clock);
  locks[INTERNALS].addObserver(counter);
  await world.process().locks.acquire('taken');
});

const run = (keys: string | string[], options: RunOptions, body: () => unknown = done): Promise<unknown> =>
  locks.run(keys, { operation, ...options }, body);

/** Returns one line for each call that was counted. */
function listCalls(): string[] {
  const lines = counter
    .toReport()
    .operations.flatMap(({ counts, name }) =>
      OUTCOMES.flatMap((outcome) => Array.from({ length: sum(counts[outcome]) }, () => `${name} ${outcome}`)),
    );
  return lines.toSorted();
}

function abortAfter(delayMs: number): AbortSignal {
  const controller = new AbortController();
  void world.after(delayMs).then(() => controller.abort());
  return controller.signal;
}

describe('a call is counted once', () => {
  it.each<[string, string, () => Promise<unknown>]>([
    ['with several keys', 'ran', () => run(['a', 'b'], {})],
    ['that throws an error of the application', 'ran', () => run('a', {}, () => Promise.reject(new Error()))],
    ['of acquire', 'ran', async () => (await locks.acquire('a', { operation })).release()],
    ['of reserve', 'ran', () => locks.reserve(['a', 'b'], { operation, ttlMs: 1_000 })],
    ['of a leader that stops', 'ran', () => locks.runAsLeader('a', { operation }, done)],
    ['that tries once', 'busy', () => run(['a', 'taken'], { waitMs: 0 })],
    ['of tryAcquire', 'busy', () => locks.tryAcquire('taken', { operation })],
    ['of reserve on a taken key', 'busy', () => locks.reserve('taken', { operation, ttlMs: 1_000 })],
    [
      'whose reservation has ended',
      'busy',
      () => locks.runWithReservation({ key: 'a', owner: 'o' }, { operation }, done),
    ],
    [
      'that extends no reservation',
      'busy',
      () => locks.extendReservation({ key: 'a', owner: 'o' }, { operation, ttlMs: 1 }),
    ],
    [
      'whose time was over before it began',
      'busy',
      () => run('a', { signal: AbortSignal.abort(new DOMException('', 'TimeoutError')) }),
    ],
    ['that is canceled soon', 'busy', () => run('taken', { signal: abortAfter(900) })],
    ['of a candidate', 'busy', () => locks.runAsLeader('taken', { operation, signal: abortAfter(9_000) }, hang)],
    ['that gives up', 'timedOut', () => run(['a', 'taken'], { waitMs: 100 })],
    ['that is canceled late', 'timedOut', () => run('taken', { signal: abortAfter(1_000) })],
    ['that still hangs after it has lost two keys', 'lost', () => run(['a', 'b'], { maxHoldMs: 100 }, hang)],
    ['that ignores its loss', 'lost', () => run('a', { maxHoldMs: 100, onLost: 'ignore' }, () => world.after(200))],
    ['whose release shows the loss', 'lost', () => run('a', {}, () => world.dropQueue('a'))],
    ['with an invalid key', 'failed', () => run('', {})],
    ['of acquire with an invalid option', 'failed', () => locks.acquire('a', { operation, waitMs: -1 })],
    ['that the backend fails', 'failed', () => ((network.fault = () => 'not sent'), run('a', { waitMs: 100 }))],
    [
      'of reserve that the backend fails',
      'failed',
      () => ((network.fault = () => 'not sent'), locks.reserve('a', { operation, ttlMs: 1_000 })),
    ],
    [
      'that wraps an error of this package',
      'failed',
      () => run('a', {}, () => Promise.reject(new Error('wrapped', { cause: new LockConfigError('refused') }))),
    ],
  ])('%s, as %s', async (_name, outcome, call) => {
    void trackPromise(call());
    await world.clock.advance(30_000);
    expect(listCalls()).toEqual([`A.a ${outcome}`]);
  });

  it.each<[string, string, RunOptions]>([
    ['taken', 'busy', { waitMs: 0 }],
    ['a', 'failed', {}],
  ])('if its error for the key %s passes through an outer call', async (key, outcome, options) => {
    await run('a', { operation: 'Outer.a' }, () => run(key, options)).catch(ignore);
    expect(listCalls()).toEqual([`A.a ${outcome}`, 'Outer.a ran']);
  });
});

it.each([false, true])('a leader that stops fails no call that it makes with reentrant: %s', async (reentrant) => {
  const work = ({ signal }: Lock): Promise<unknown> =>
    run(reentrant ? 'leader' : 'a', { reentrant }, () => once(signal, 'abort').then(() => signal.throwIfAborted()));
  void trackPromise(locks.runAsLeader('leader', { operation: 'Leader.a', signal: abortAfter(1_000) }, work));
  await world.clock.advance(2_000);
  expect(listCalls()).toEqual(['A.a ran', 'Leader.a ran']);
});

it('a leader whose fence keeps failing counts at once, and again every half minute', async () => {
  const work = async (lock: Lock): Promise<void> => {
    for (let second = 0; second < 100; second += 1) {
      lock[INTERNALS].recordFailure(new LockConfigError('refused'));
      await world.after(1_000);
    }
  };
  void trackPromise(locks.runAsLeader('leader', { operation }, work));
  await world.clock.advance(29_000);
  expect(listCalls()).toEqual(['A.a failed']);
  await world.clock.advance(2_000);
  expect(listCalls()).toEqual(['A.a failed', 'A.a failed']);
});

it('a leader whose fence has failed long ago still counts the loss of its lock', async () => {
  const work = async (lock: Lock): Promise<void> => {
    lock[INTERNALS].recordFailure(new LockConfigError('refused'));
    await world.after(100_000);
  };
  void trackPromise(locks.runAsLeader('leader', { operation }, work));
  await world.clock.advance(31_000);
  await world.dropQueue('leader');
  await world.clock.advance(9_000);
  expect(listCalls()).toEqual(['A.a failed', 'A.a lost']);
});

it('a lock that the backend forgets while its call waits for a second key is reported as forgotten', async () => {
  const first = await world.process().locks.acquire('a');
  const other = await world.process().locks.acquire('b');
  void trackPromise(run(['a', 'b'], { waitMs: 30_000 }));
  // After half of waitMs, the call no longer backs off.
  await world.clock.advance(16_000);
  await first.release();
  await world.clock.advance(0);
  await world.dropQueue('a');
  await world.clock.advance(9_000);
  await other.release();
  await world.clock.advance(1_000);
  expect(counter.toReport().examples).toMatchObject([{ outcome: 'lost', reason: 'forgotten', key: 'a' }]);
});

it('an invalid key is not kept, and an error that cannot be described does not reach the caller', async () => {
  await run('x'.repeat(90_000), {}).catch(ignore);
  expect(counter.toReport().examples).toEqual([]);
  const error = Object.assign(new LockConfigError(''), { message: {} });
  const emitWarning = jest.spyOn(process, 'emitWarning').mockImplementation(ignore);
  await expect(run('a', {}, () => Promise.reject(error))).rejects.toBe(error);
  emitWarning.mockRestore();
});

it('a long message is masked first, and then cut after a word', async () => {
  const error = new LockConfigError(`redis://app:${'sesame'.repeat(100)}@db ${'is unreachable '.repeat(50)}`);
  await run('a', {}, () => Promise.reject(error)).catch(ignore);
  const message = counter.toReport().operations[0]?.failures[0]?.message;
  expect(message).toMatch(/^redis:\/\/\*{3}@db( is| unreachable)+…$/);
});

it('the rows are bounded, and no call is left out', async () => {
  await locks.run('a', done);
  for (let index = 0; index < 500; index += 1) await run('a', { operation: `Order.${index}` });
  const { operations } = counter.toReport();
  expect([operations.length, listCalls().length]).toEqual([101, 501]);
  expect(listCalls()).toContain('(unnamed) ran');
  expect(operations[0]).toMatchObject({ name: '(others)', counts: { ran: [401] } });
});

it('each operation keeps an example beside thousands of refused keys', async () => {
  jobOperations.add('Job.run');
  await locks.tryAcquire('taken', { operation: 'Job.run' });
  await locks.tryAcquire('taken', { operation });
  await world.clock.advance(1_000);
  const request = { operation: 'Flood.run', waitMs: 0, isLeader: false };
  for (let index = 0; index < 5_000; index += 1) counter.onCallEnded({ request, key: `${index}` }, { type: 'refused' });
  const operations = counter.toReport().examples.map((example) => example.operation);
  expect(operations.slice(0, 3)).toEqual(expect.arrayContaining([operation, 'Job.run']));
});
