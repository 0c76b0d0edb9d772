import type { AcquireOptions, LockKeys, RunOptions } from './lock-options.interface.js';

/** Options of `reserve`, `extendReservation` and `releaseReservation`. */
export interface ReservationCallOptions extends Pick<AcquireOptions, 'operation'> {
  /**
   * How long the call waits and retries if the backend does not respond, in milliseconds. After that, the call fails
   * with LockBackendError. A call for a list takes up to three steps for each key, and each step has this time. The
   * minimum is 100, and a smaller value counts as 100. Default: 5000.
   */
  readonly timeoutMs?: number | undefined;
}

/** Options of `extendReservation`. */
export interface ExtendReservationOptions extends ReservationCallOptions {
  /** How long the reservation lasts from now, in milliseconds: above 0, and at most 400 days. */
  readonly ttlMs: number;
}

/** Options of `reserve`. */
export interface ReserveOptions extends ExtendReservationOptions {
  /**
   * Who the key is reserved for, such as the ID of a user or a cart, in at most 256 bytes. The owner is no secret:
   * other callers see it, and any caller with it can release the reservation. Default: a random ID, so that a second
   * call is always refused.
   */
  readonly owner?: string | undefined;
}

/** Options of `runWithReservation`. Those that `run` has too have the same meaning. */
export interface ReservationRunOptions extends Pick<
  RunOptions,
  'leaseMs' | 'maxHoldMs' | 'backendTimeoutMs' | 'signal' | 'operation' | 'onLost'
> {
  /**
   * How long the call waits for `additionalKeys`, and for other calls under the same reservations, in milliseconds. It
   * retries with a backoff, so it has no place in a queue behind those calls. Default: 0.
   */
  readonly waitMs?: number | undefined;
  /**
   * Keys without a reservation that the call locks too, such as the wallet that pays for reserved seats. They are part
   * of the same lock, so `fence()` covers them too. Default: none.
   */
  readonly additionalKeys?: LockKeys | undefined;
}

/** The result of `reserve` for one key: the reservation, or who has the key. */
export type ReserveResult =
  | {
      readonly reserved: true;
      /** False if the owner already had the reservation. Its expiry has then not changed. */
      readonly isNew: boolean;
      readonly reservation: Reservation;
    }
  | ReserveRefusal;

/**
 * The result of `reserve` for a list of keys: all reservations, or who has one of the keys.
 *
 * @experimental A minor version may change this API.
 */
export type ReserveManyResult =
  | {
      readonly reserved: true;
      /** The reservation of each distinct key, in the order of the list. */
      readonly reservations: readonly Reservation[];
      /** Those of them that this call has created. The owner already had the others, whose expiry has not changed. */
      readonly created: readonly Reservation[];
    }
  | ReserveRefusal;

/** The result of `reserve` if a key is taken. */
interface ReserveRefusal {
  readonly reserved: false;
  /** The key that is taken. Other keys of the list may be taken too. */
  readonly key: string;
  readonly holder: KeyHolder;
}

/** A snapshot of a reservation. It is a plain value, which holds no resources and sends no requests. */
export interface Reservation {
  readonly key: string;
  readonly owner: string;
  /** When the reservation ends. Use this time only for display, because it comes from another machine's clock. */
  readonly expiresAt: Date;
  /**
   * A number that is larger than the tokens of all earlier locks and reservations of the key. The lock of each
   * `runWithReservation` call has a larger token of its own.
   */
  readonly fencingToken: bigint;
  /** A text that identifies this reservation in any process. It never matches a later reservation of the same owner. */
  readonly handle: string;
  /**
   * Converts the date and the token to strings, so that a controller can return the reservation.
   * `ClassSerializerInterceptor` does not call this method, so behind it, return the fields that the client needs.
   */
  toJSON(): { key: string; owner: string; expiresAt: string; fencingToken: string; handle: string };
}

/** Who has a key that could not be reserved. */
export interface KeyHolder {
  /** The owner of the key's reservation, or undefined if the key is held by a lock and has no reservation. */
  readonly owner: string | undefined;
  /**
   * When the reservation ends. For a lock, it is the end of the current lease, which the holder may renew, or undefined
   * if the lease is infinite.
   */
  readonly expiresAt: Date | undefined;
}

/**
 * Identifies a reservation in one of three ways:
 * - A handle.
 * - An object with a handle, such as a Reservation. Its other properties are ignored.
 * - A key and an owner, which stand for the reservation that this owner has on the key at the time of the call.
 */
export type ReservationTarget = string | { readonly handle: string } | { readonly key: string; readonly owner: string };

/**
 * One reservation, or a list of at most 100.
 *
 * @experimental A minor version may change this API.
 */
export type ReservationTargets = ReservationTarget | readonly ReservationTarget[];
