import { setTimeout as sleep } from 'node:timers/promises';
import { type Lock, LockManager } from '../../../lib/core/index.js';
import { createRandomGenerator } from '../../../lib/testing/conformance/create-random-generator.js';
import { openBackend } from '../../support/backends/backend-address.js';
import { type Access, type Hold, monotonicMs, type Command, type Report, type WorkerOptions } from './messages.js';

/** A process whose callers acquire a few keys again and again, and write to the counters that the keys guard. */
const work = JSON.parse(process.argv[2]!) as WorkerOptions;
const { name, keys, leaseMs } = work;
const CALLERS = 3;
const chance = createRandomGenerator(work.seed);
const manager = new LockManager({ backend: await openBackend(work.address), leaseMs, drainMs: 1_000 });
/** Called with the key of a lock that was renewed. */
const renewed = new Map<string, () => void>();
const pendingResponses = new Map<number, (value: number | null) => void>();
const settling = new AbortController();
let holds = 0;
let accesses = 0;

manager.subscribe(({ type, key }) => {
  if (type === 'renewed') renewed.get(key)?.();
});
process.on('message', (command) => execute(command as Command));
report({ type: 'ready' });

const useKey = work.locks ? useLocked : useUnlocked;
await Promise.all(Array.from({ length: CALLERS }, () => useKeysRepeatedly()));
await manager.close();
report({ type: 'settled' });

function execute(command: Command): void {
  if (command.type === 'settle') settling.abort();
  if (command.type === 'block') for (const until = monotonicMs() + command.forMs; monotonicMs() < until;);
  if (command.type === 'answer') pendingResponses.get(command.to)!(command.value);
}

async function useKeysRepeatedly(): Promise<void> {
  while (!settling.signal.aborted) {
    await useKey(keys[Math.floor(chance() * keys.length)]!, 3_000);
    await sleep(chance() * 2 * work.pauseMs);
  }
  for (const key of keys) while (!(await useKey(key, 30_000))) await sleep(50);
}

async function useLocked(key: string, waitMs: number): Promise<boolean> {
  const requestedAt = monotonicMs();
  let lock: Lock;
  try {
    lock = await manager.acquire(key, { waitMs });
  } catch {
    await sleep(50);
    return false;
  }
  const from = monotonicMs();
  const { fencingToken, signal } = lock;
  const id = `${name}/${(holds += 1)}`;
  let hold: Hold = { id, key, token: String(fencingToken), requestedAt, from, to: from, lost: signal.aborted };
  const change = (changes: Partial<Hold>): void => report({ type: 'hold', hold: (hold = { ...hold, ...changes }) });
  const extend = (): void => change({ to: Math.max(hold.to, trustedUntil(lock)) });
  const end = (lost: boolean): void => change({ to: Math.min(hold.to, monotonicMs()), lost });
  extend();
  renewed.set(key, extend);
  signal.addEventListener('abort', () => end(true), { once: true });
  try {
    await addOne(key, id, lock);
  } finally {
    if (!signal.aborted) end(false);
    renewed.delete(key);
    await lock.release();
  }
  return true;
}

async function useUnlocked(key: string): Promise<boolean> {
  await addOne(key, `${name}/${(holds += 1)}`, { held: true, fencingToken: 0n });
  return true;
}

/**
 * Reads the counter, and later writes the next value. Some callers check their lock in between. The others may write
 * too late.
 */
async function addOne(key: string, hold: string, lock: Pick<Lock, 'held' | 'fencingToken'>): Promise<void> {
  const access = { hold, key, token: String(lock.fencingToken) };
  const value = await requestAccess({ ...access, kind: 'read', value: 0 });
  if (value === null) return;
  await sleep(workMs());
  if (work.checksLock && chance() < 0.5 && !lock.held) return;
  await requestAccess({ ...access, kind: 'write', value: value + 1 });
}

/**
 * Returns a random time of work in milliseconds. It is mostly short, and sometimes so long that the lock has to be
 * renewed.
 */
function workMs(): number {
  const kind = chance();
  if (settling.signal.aborted || kind < 0.92) return chance() * 10;
  return chance() * leaseMs * (kind < 0.98 ? 0.5 : 2.5);
}

/** Returns until when the caller surely counts on its lock. This process may be stopped between the two readings. */
function trustedUntil(lock: Lock): number {
  const now = monotonicMs();
  const { remainingMs } = lock;
  return remainingMs > 0 ? now + remainingMs : 0;
}

/** Resolves to the value of the counter, or to null if it refused the access. */
function requestAccess(access: Access): Promise<number | null> {
  const id = (accesses += 1);
  report({ type: 'access', id, access });
  return new Promise((resolve) => pendingResponses.set(id, resolve));
}

function report(message: Report): void {
  process.send!(message);
}
