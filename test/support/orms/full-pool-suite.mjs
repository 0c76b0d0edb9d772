// Compares `transaction: true` with the library's own transaction while a slow provider fills the pool, and prints the
// figures to stderr. run-suite.mjs has the arguments. Here, `open` also takes `poolWaitMs`, the timeout of the pool.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { POOL_SIZE } from './helpers.mjs';
import { runSuite } from './run-suite.mjs';

const POOL_WAIT_MS = 2_000;
const [NORMAL_MS, SLOW_MS] = [500, 4_000];
/** Normally, the orders need half of the pool. */
const INTERVAL_MS = (2 * NORMAL_MS) / POOL_SIZE;
const PHASES = [
  { name: 'before', lengthMs: 3_000, providerMs: NORMAL_MS },
  { name: 'incident', lengthMs: 15_000, providerMs: SLOW_MS },
  { name: 'recovery', lengthMs: 10_000, providerMs: NORMAL_MS },
  { name: 'after', lengthMs: 10_000, providerMs: NORMAL_MS },
];

const CASES = {
  async 'failures and recovery are no worse than without the lock'({ start, key, id }) {
    const [a, b] = [await start({ poolWaitMs: POOL_WAIT_MS }), await start({ poolWaitMs: POOL_WAIT_MS })];
    const ways = { locked: [a, (body, n) => a.run(`${key}:${n}`, body)], control: [b, (body) => b.transaction(body)] };
    // Both get each order at the same moment, so a busy machine delays both.
    const calls = { locked: [], control: [] };
    // An audit row, which needs a second connection.
    for (const [replica, run] of Object.values(ways)) await run(() => replica.leave(() => replica.add(id)), 'audit');
    for (const { name: phase, lengthMs, providerMs } of PHASES) {
      for (let elapsedMs = 0; elapsedMs < lengthMs; elapsedMs += INTERVAL_MS) {
        for (const [way, [replica, run]] of Object.entries(ways)) {
          const order = () => replica.read(id).then(() => sleep(providerMs));
          calls[way].push(measure(phase, run(order, calls[way].length)));
        }
        await sleep(INTERVAL_MS);
      }
    }
    const [locked, control] = [summarize(await Promise.all(calls.locked)), summarize(await Promise.all(calls.control))];
    await Promise.all([a.close(), b.close()]);
    console.error(JSON.stringify({ locked, control }));
    assert.ok(control.failed > 0, 'The incident has filled the pool');
    // Which call gets a connection that becomes free is decided by milliseconds.
    assert.ok(locked.failed <= control.failed + POOL_SIZE);
    assert.ok(locked.failedAfter <= control.failedAfter);
    assert.ok(locked.longestMs <= control.longestMs + POOL_WAIT_MS);
    assert.deepEqual(locked.errors, control.errors);
  },
};

await runSuite(CASES, { hasHost: true });

async function measure(phase, call) {
  const startedAt = performance.now();
  const [{ reason }] = await Promise.allSettled([call]);
  return { phase, error: reason?.message, durationMs: performance.now() - startedAt };
}

function summarize(results) {
  const failures = results.filter(({ error }) => error !== undefined);
  return {
    calls: results.length,
    failed: failures.length,
    failedAfter: failures.filter(({ phase }) => phase === 'after').length,
    longestMs: Math.round(Math.max(...results.map(({ durationMs }) => durationMs))),
    errors: [...new Set(failures.map(({ error }) => error))].toSorted(),
  };
}
