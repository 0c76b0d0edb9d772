import { uptime } from 'node:os';
import { type Clock, systemClock } from '../../core/clock.js';
import type { OpenDriver } from './zookeeper.driver.js';
import type { ZooKeeperSettings } from './zookeeper.options.js';

/** What a session uses of its environment. A simulation replaces it. */
export interface SessionDependencies {
  readonly clock: SessionClock;
  readonly openDriver: OpenDriver;
  readonly makeRelay: (settings: ZooKeeperSettings, clock: SessionClock) => Relay;
  /** Calls `call` after the running code has returned. */
  readonly nextTurn: (call: () => void) => void;
}

/** The clocks that a session needs. The servers count its timeout while this machine sleeps, too. */
export interface SessionClock extends Clock {
  /** Returns milliseconds that never jump, and go on while the machine is suspended. */
  uptime(): number;
}

/** The server that the driver of one session connects to. See `ZooKeeperRelay`. */
export interface Relay {
  /** Timeout of the session. That is the requested one until the server has granted one. */
  timeoutMs: number;
  /**
   * When the latest handshake was sent to a server, by `uptime`. If the driver is connected, the leader has heard of
   * the session since then.
   */
  readonly handshakeAt: number;
  /**
   * When the driver last received something, or connected. Infinity while it has no connection. After a silence of
   * `MAX_SILENCE` it stays as it is, because the driver may close its connection before it reads what arrives then.
   */
  readonly heardAt: number;
  /** Resolves to the address for the driver. */
  open(): Promise<string>;
  /**
   * Ends the session if a server can be reached, and closes the connection of the driver: in order, or `atOnce`.
   * Resolves when it is closed.
   */
  close(atOnce: boolean): Promise<void>;
}

/**
 * Part of a session's timeout. The driver closes its connection after two thirds of the timeout without a message, and
 * the event loop does not notice that. So the relay or the session always closes it before.
 */
export const MAX_SILENCE = 0.6;

/** The clocks and the event loop of this machine. */
export const systemTime: Pick<SessionDependencies, 'clock' | 'nextTurn'> = {
  clock: {
    ...systemClock,
    // Other systems than Linux may report the uptime in whole seconds. Their monotonic clock goes on during a sleep.
    uptime: process.platform === 'linux' ? () => uptime() * 1_000 : systemClock.now,
  },
  nextTurn: setImmediate,
};

/**
 * Returns what `promise` settles to. After that time, a rejection of it is ignored.
 *
 * @throws Error if it does not settle within `ms`. `problem` says what has not happened.
 */
export async function within<T>(clock: Clock, ms: number, promise: Promise<T>, problem = 'no answer'): Promise<T> {
  let cancel = (): void => undefined;
  const timeout = new Promise<never>((_, reject) => {
    ({ cancel } = clock.setTimeout(() => reject(new Error(`${problem} within ${Math.round(ms)} ms`)), ms));
  });
  try {
    return await Promise.race([promise, timeout]);
  } finally {
    cancel();
  }
}
