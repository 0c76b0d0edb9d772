const WAIT_ADVICE = 'Set waitMs, which is how long a call waits for a busy lock.';

/**
 * The names that other lock packages give their options. Each has advice for the options that replace it here, of which
 * the first one that exists applies.
 */
const FOREIGN_OPTIONS: readonly (readonly [name: RegExp, adviceByOption: Readonly<Record<string, string>>])[] = [
  [
    /^(ttl|(lock)?duration|expir(e|y|ation))(ms)?$/i,
    {
      ttlMs: 'Set ttlMs, in milliseconds.',
      maxHoldMs:
        'Leave it out, because a lock is renewed while its code runs, and expires after a crash. To end the lock ' +
        'after a fixed time, even if its code still runs, set maxHoldMs.',
      leaseMs: 'Set leaseMs, which is how long a lock outlasts a crash. The lock is renewed while its code runs.',
    },
  ],
  [
    /^(lock|acquire)?timeout(ms)?$/i,
    {
      maxHoldMs: `${WAIT_ADVICE} To limit how long the lock is held, set maxHoldMs.`,
      waitMs: WAIT_ADVICE,
      timeoutMs: 'Set timeoutMs, in milliseconds.',
      commandTimeoutMs: 'Set commandTimeoutMs for the requests to the server, or waitMs of LockModule for a busy lock.',
    },
  ],
  [
    /^(max)?(retries|attempts)$|^retry(count|delay|interval)?$/i,
    { waitMs: `A call waits in a queue instead of retrying. ${WAIT_ADVICE}` },
  ],
];

/** Returns what to set in place of an option of another lock package, or undefined if `name` is no such option. */
export function findForeignOptionAdvice(name: string, knownOptions: readonly string[]): string | undefined {
  const [, adviceByOption = {}] = FOREIGN_OPTIONS.find(([pattern]) => pattern.test(name)) ?? [];
  return Object.entries(adviceByOption).find(([option]) => knownOptions.includes(option))?.[1];
}
