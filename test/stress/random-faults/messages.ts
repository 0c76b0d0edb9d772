import { type BackendAddress } from '../../support/backends/backend-address.js';

/** The task of a process. */
export interface WorkerOptions {
  readonly name: string;
  readonly address: BackendAddress;
  readonly keys: readonly string[];
  readonly leaseMs: number;
  /** Average pause of a caller between two locks, in milliseconds. */
  readonly pauseMs: number;
  readonly seed: number;
  /** false: a control run, in which callers use no locks. */
  readonly locks: boolean;
  /** Whether some callers read `lock.held` before they write. */
  readonly checksLock: boolean;
}

/** What a process is told. `settle`: acquires each key once more, and ends. `block`: blocks the event loop. */
export type Command =
  | { readonly type: 'settle' }
  | { readonly type: 'block'; readonly forMs: number }
  | { readonly type: 'answer'; readonly to: number; readonly value: number | null };

/**
 * A period in which a caller counted on its lock. Times are milliseconds of the monotonic clock, which all processes of
 * a machine share.
 */
export interface Hold {
  readonly id: string;
  readonly key: string;
  /** Fencing token. */
  readonly token: string;
  readonly requestedAt: number;
  readonly from: number;
  /** The end of the lease, or of the hold. It is `from` if the lock was lost before its caller got it. */
  readonly to: number;
  readonly lost: boolean;
}

/** A caller reads the counter that its key guards, or writes it. */
export interface Access {
  readonly kind: 'read' | 'write';
  readonly hold: string;
  readonly key: string;
  readonly token: string;
  readonly value: number;
}

/** What a process reports. A hold is reported again when it changes. */
export type Report =
  | { readonly type: 'ready' | 'settled' }
  | { readonly type: 'hold'; readonly hold: Hold }
  | { readonly type: 'access'; readonly id: number; readonly access: Access };

export function monotonicMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}
