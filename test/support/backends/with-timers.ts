import type { CasStore, VersionedValue } from '../../../lib/entries/backend.js';

/**
 * Returns the store as etcd is: it reports no ages, and has a timer for each key (see `CasWrite.timer`).
 *
 * @param now Returns the time by which the timers run, in milliseconds.
 */
export function withTimers(store: CasStore, now: () => number): CasStore {
  const timerEnds = new Map<string, number>();
  const isTimerRunning = (key: string): boolean => now() < (timerEnds.get(key) ?? -Infinity);
  const convert = (key: string, current: VersionedValue | null): VersionedValue | null =>
    current && { version: current.version, value: current.value, isTimerRunning: isTimerRunning(key) };
  const read: CasStore['read'] = async (key) => convert(key, await store.read(key));
  const write: CasStore['write'] = async ({ timer, ...change }) => {
    const { key } = change;
    if (timer === 'keep' && !isTimerRunning(key)) return { ok: false, current: await read(key) };
    const result = await store.write(change);
    if (!result.ok) return { ok: false, current: convert(key, result.current) };
    if (typeof timer === 'number') timerEnds.set(key, now() + timer);
    return result;
  };
  return { name: store.name, read, write };
}
