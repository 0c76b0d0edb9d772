import { AsyncLocalStorage } from 'node:async_hooks';
import { afterEach, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { withoutTransaction } from 'nestjs-locked/transactions';
import { MemoryBackend } from '../../../../lib/backends/memory/index.js';
import { INTERNALS } from '../../../../lib/core/api/internals.js';
import { LockManager } from '../../../../lib/core/lock-manager.js';
import { Deferred } from '../../../../lib/features/transactions/deferred.js';
import { REFUSALS } from '../../../../lib/features/transactions/refusals.js';
import { runAsListener } from '../../../../lib/features/transactions/transaction-context.js';
import { TransactionRouter } from '../../../../lib/features/transactions/transaction-router.js';
import { type Begin, TransactionScope } from '../../../../lib/features/transactions/transaction-scope.js';

const PENDING = 'pending';
const failure = new Error('of the method');
const router = new TransactionRouter<string>();
/** The statements that the database has got. The handle of a transaction is its name. */
let log: string[];

beforeEach(() => {
  log = [];
  jest.useFakeTimers();
});
afterEach(() => void jest.useRealTimers());

const sleep = (delayMs: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, delayMs));
const refusal = (reason: string): object => ({
  name: 'LockConfigError',
  message: `The transaction of lock "a" ${reason}`,
});

/** Returns the transaction method of an ORM that behaves well. */
const createBegin =
  (name: string): Begin<string> =>
  async (callback) => {
    try {
      await callback(name);
      log.push(`${name}: commit`);
    } catch (error) {
      log.push(`${name}: rollback`);
      throw error;
    }
  };

/** Sends a statement as the hook of an ORM does. In a transaction, it takes `durationMs`. */
async function query(sql: string, durationMs = 0): Promise<void> {
  const send = async (handle: string): Promise<void> => {
    log.push(`${handle}: ${sql}`);
    if (durationMs > 0) await sleep(durationMs);
  };
  await router.query({}, send, () => log.push(`pool: ${sql}`));
}

async function runInner(body: () => Promise<unknown>): Promise<void> {
  await router.transaction({ begin: () => Promise.reject(), getSavepoint: () => createBegin('inner'), body });
}

/** Returns a function that tells the value or the error of the promise, or PENDING. */
function watch(promise: Promise<unknown>): () => unknown {
  let outcome: unknown = PENDING;
  const record = (result: unknown): void => void (outcome = result);
  promise.then(record, record);
  return () => outcome;
}

/** Starts a method in a transaction, and watches the call. */
function start(method: () => Promise<unknown>, begin = createBegin('outer')): () => unknown {
  const scope = new TransactionScope<string>({
    client: router,
    key: 'a',
    fencingTokens: new Map(),
    dialect: 'postgres',
    isolationLevel: undefined,
    timeoutMs: undefined,
    leave: undefined,
    isHooked: true,
    slot: undefined,
  });
  return watch(scope.run(begin, () => method().then(() => 'result')));
}

it('a transaction is stalled when it has sent no statement for a minute', async () => {
  const answers: unknown[] = [];
  start(async () => {
    const ask = (): unknown => answers.push(router.scope?.isStalled);
    await sleep(59_000).then(ask);
    await Promise.all([query('slow', 90_000), sleep(80_000).then(ask)]);
    await sleep(60_000).then(ask);
  });
  await jest.advanceTimersByTimeAsync(300_000);
  expect(answers).toEqual([false, false, true]);
});

describe("a listener's query", () => {
  let getListenerOutcome: () => unknown;
  const emit = (): void => void (getListenerOutcome = watch(runAsListener(() => query('listen'))));

  it('waits for longer than 20 seconds while the transaction sends statements', async () => {
    const getOutcome = start(async () => {
      emit();
      for (const sql of ['first', 'second']) await sleep(15_000).then(() => query(sql));
      await query('slow', 45_000);
    });
    await jest.advanceTimersByTimeAsync(74_999);
    expect(getListenerOutcome()).toBe(PENDING);
    await jest.advanceTimersByTimeAsync(1);
    expect([getOutcome(), getListenerOutcome()]).toEqual(['result', undefined]);
    expect(log).toEqual(['outer: first', 'outer: second', 'outer: slow', 'outer: commit', 'pool: listen']);
    expect(jest.getTimerCount()).toBe(0);
  });

  it('is refused when the transaction has been idle for 20 seconds, which does not affect the commit', async () => {
    const getOutcome = start(async () => {
      emit();
      await query('first', 5_000);
      await sleep(30_000);
      await query('second');
    });
    await jest.advanceTimersByTimeAsync(24_999);
    expect(getListenerOutcome()).toBe(PENDING);
    await jest.advanceTimersByTimeAsync(1);
    expect(getListenerOutcome()).toMatchObject(refusal(REFUSALS.listenerTimeout));
    await jest.advanceTimersByTimeAsync(10_000);
    expect(getOutcome()).toBe('result');
    expect(log).toEqual(['outer: first', 'outer: second', 'outer: commit']);
  });
});

describe('a query that waits for an inner transaction', () => {
  it('fails the call after 20 seconds if the inner transaction waits for that query', async () => {
    const getOutcome = start(async () => {
      const loaded = new Deferred();
      // The method catches both errors, and the call must fail all the same.
      await Promise.allSettled([runInner(() => loaded.promise), query('load').finally(loaded.resolve)]);
    });
    await jest.advanceTimersByTimeAsync(19_999);
    expect(getOutcome()).toBe(PENDING);
    await jest.advanceTimersByTimeAsync(1);
    expect(getOutcome()).toMatchObject(refusal(REFUSALS.waitsForItself));
    expect(log).toEqual(['inner: rollback', 'outer: rollback']);
  });

  it('waits for longer than 20 seconds while the inner transaction sends statements', async () => {
    const getOutcome = start(() => Promise.all([runInner(() => query('slow', 45_000)), query('load')]));
    await jest.advanceTimersByTimeAsync(45_000);
    expect(getOutcome()).toBe('result');
    expect(log).toEqual(['inner: slow', 'inner: commit', 'outer: load', 'outer: commit']);
  });
});

describe('a query of withoutTransaction', () => {
  const queryOutside = (durationMs: number): Promise<unknown> =>
    withoutTransaction(async () =>
      router.query(
        {},
        () => undefined,
        () => sleep(durationMs),
      ),
    );

  it('may take longer than 20 seconds while the transaction sends statements, and so may other work', async () => {
    const getOutcome = start(async () => {
      await Promise.all([queryOutside(50_000), query('slow', 45_000)]);
      await withoutTransaction(() => sleep(50_000));
    });
    await jest.advanceTimersByTimeAsync(100_000);
    expect(getOutcome()).toBe('result');
  });

  it('rolls an idle transaction back after 20 seconds, and others after half a second while it still waits', async () => {
    const getFirstOutcome = start(() => queryOutside(30_000));
    await jest.advanceTimersByTimeAsync(19_999);
    expect(log).toEqual([]);
    await jest.advanceTimersByTimeAsync(1);
    const getSecondOutcome = start(() => queryOutside(10_000));
    await jest.advanceTimersByTimeAsync(500);
    expect(log).toEqual(['outer: rollback', 'outer: rollback']);
    await jest.advanceTimersByTimeAsync(10_000);
    const getThirdOutcome = start(() => queryOutside(1_000));
    await jest.advanceTimersByTimeAsync(1_000);
    const timeout = refusal(REFUSALS.suspendedTimeout);
    expect([getFirstOutcome(), getSecondOutcome(), getThirdOutcome()]).toMatchObject([timeout, timeout, 'result']);
  });
});

describe('an operation of the ORM that the method does not see to its end', () => {
  const startOperation = (run: () => Promise<unknown>) => async (): Promise<void> =>
    void watch(Promise.resolve(router.operation({}, run, run)));

  it('is part of the transaction', async () => {
    const getOutcome = start(startOperation(() => query('parent', 1_000).then(() => query('child'))));
    await jest.advanceTimersByTimeAsync(1_000);
    expect([getOutcome(), log]).toEqual(['result', ['outer: parent', 'outer: child', 'outer: commit']]);
  });

  it('fails the call if it has failed while an inner operation was writing', async () => {
    const runOperation = async (run: () => Promise<unknown>): Promise<unknown> => router.operation({}, run, run);
    const writeBoth = (): Promise<unknown> => runOperation(() => query('parent', 1_000).then(() => query('child')));
    const failMeanwhile = (): Promise<unknown> =>
      Promise.all([writeBoth(), sleep(500).then(() => Promise.reject(failure))]);
    const getOutcome = start(() => runOperation(failMeanwhile).catch(() => undefined));
    await jest.advanceTimersByTimeAsync(1_000);
    expect([getOutcome(), log]).toMatchObject([refusal(REFUSALS.cannotUndo), ['outer: parent', 'outer: rollback']]);
  });

  it('leaves its remaining work to the transaction if it has failed before any write', async () => {
    const late: Promise<void>[] = [];
    const fail = async (): Promise<never> => {
      late.push(sleep(1_000).then(() => query('late')));
      throw failure;
    };
    const getOutcome = start(async () => {
      await Promise.allSettled([router.operation({}, fail, fail)]);
      await Promise.all(late);
    });
    await jest.advanceTimersByTimeAsync(1_000);
    expect([getOutcome(), log]).toEqual(['result', ['outer: late', 'outer: commit']]);
  });

  it('fails the call if it sends no statement for 20 seconds', async () => {
    const getOutcome = start(startOperation(() => sleep(60_000)));
    await jest.advanceTimersByTimeAsync(20_000);
    expect(getOutcome()).toMatchObject(refusal(REFUSALS.stillOpen));
  });
});

it('a refusal makes its locked call count as failed, although the method catches it', async () => {
  const locks = new LockManager({ backend: new MemoryBackend() });
  const results: unknown[] = [];
  locks[INTERNALS].addObserver({ onCallEnded: (_call, result) => results.push(result) });
  await locks.run('a', async () => {
    start(async () => router.scope!.refuse(REFUSALS.manual));
    await jest.advanceTimersByTimeAsync(0);
  });
  expect(results).toMatchObject([{ type: 'failed', error: refusal(REFUSALS.manual) }]);
});

describe('a query of a transaction that was rolled back', () => {
  it('is refused, however late it is', async () => {
    let runInMethod = AsyncLocalStorage.snapshot();
    start(async () => {
      runInMethod = AsyncLocalStorage.snapshot();
      router.scope!.abort(failure);
      await sleep(60_000);
    });
    await jest.advanceTimersByTimeAsync(86_400_000);
    await expect(runInMethod(() => query('late'))).rejects.toMatchObject(refusal(REFUSALS.rolledBack));
    expect(log).toEqual(['outer: rollback']);
  });
});

describe('the outcome of a call', () => {
  const failRollback: Begin<string> = (callback) => callback('outer').catch(() => Promise.reject(new Error('closed')));

  it("is the error of the method, even if the ORM's rollback fails", async () => {
    const getOutcome = start(() => Promise.reject(failure), failRollback);
    await jest.advanceTimersByTimeAsync(0);
    expect(getOutcome()).toBe(failure);
  });

  it("is a refusal that the method has caught, even if the ORM's rollback fails", async () => {
    const commit = async (): Promise<unknown> => router.guard({ sql: 'COMMIT' }, () => undefined);
    const getOutcome = start(() => commit().catch(() => undefined), failRollback);
    await jest.advanceTimersByTimeAsync(0);
    expect(getOutcome()).toMatchObject(refusal(REFUSALS.endedByCode));
  });

  it.each([
    ['rejects', () => Promise.reject(new Error('expired')), { message: 'expired' }],
    ['resolves', () => Promise.resolve(), refusal(REFUSALS.endedByCode)],
  ])("is a failure after the end of the method if the ORM's promise %s early", async (_name, end, expected) => {
    const endEarly: Begin<string> = (callback) => {
      callback('outer').catch(() => undefined);
      return sleep(1_000).then(end);
    };
    let lateError: unknown;
    const getOutcome = start(async () => {
      await sleep(5_000);
      await query('late').catch((error: unknown) => (lateError = error));
    }, endEarly);
    await jest.advanceTimersByTimeAsync(4_999);
    expect(getOutcome()).toBe(PENDING);
    await jest.advanceTimersByTimeAsync(1);
    expect(getOutcome()).toMatchObject(expected);
    expect(lateError).toMatchObject({ name: 'LockConfigError' });
    expect(log).toEqual([]);
  });
});
