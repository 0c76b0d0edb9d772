import { setInterval } from 'node:timers';
import { type Lock, type LockEvent, LockManager } from '../../../lib/core/index.js';
import { type BackendAddress, openBackend } from '../backends/backend-address.js';

/** Arguments of a process that acquires and releases a lock on request, and reports how it sees the lock meanwhile. */
export interface LockHolderOptions {
  readonly address: BackendAddress;
  readonly key: string;
  readonly leaseMs?: number;
}

export type HolderMessage =
  | { readonly type: 'ready' }
  | { readonly type: 'acquired'; readonly token: string }
  | { readonly type: 'released'; readonly held: boolean }
  | { readonly type: 'event'; readonly event: LockEvent['type'] }
  | { readonly type: 'aborted'; readonly at: number }
  | LockObservation;

export interface LockObservation {
  readonly type: 'look';
  /** When the look began, in milliseconds of the monotonic clock that all processes share. */
  readonly from: number;
  readonly held: boolean;
  readonly aborted: boolean;
}

const { address, key, ...options } = JSON.parse(process.argv[2]!) as LockHolderOptions;
const manager = new LockManager({ backend: await openBackend(address), waitMs: 60_000, ...options });
let lock: Lock | undefined;

manager.subscribe(({ type }) => send({ type: 'event', event: type }));
setInterval(() => {
  const from = Number(process.hrtime.bigint()) / 1e6;
  if (lock !== undefined) send({ type: 'look', from, held: lock.held, aborted: lock.signal.aborted });
}, 10);
process.on('message', (order) => void (order === 'acquire' ? acquire() : release()));
process.on('disconnect', () => process.exit());
send({ type: 'ready' });

async function acquire(): Promise<void> {
  lock = await manager.acquire(key);
  lock.signal.addEventListener('abort', () => send({ type: 'aborted', at: Number(process.hrtime.bigint()) / 1e6 }));
  send({ type: 'acquired', token: String(lock.fencingToken) });
}

async function release(): Promise<void> {
  const released = lock!;
  lock = undefined;
  send({ type: 'released', held: await released.release() });
}

function send(message: HolderMessage): void {
  process.send!(message);
}
