import { setMaxListeners } from 'node:events';
import { CALL_TIMEOUT_MS } from '../../core/runtime/backend-call.js';
import { createBackendClosedError } from '../../errors/lock-config.error.js';
import { toNotSentError } from '../../errors/not-sent.error.js';
import type { ResponseTimeouts } from '../../utils/response-timeouts.js';
import type { Timer } from '../../utils/timer-heap.js';
import { waitWithTimeout } from '../../utils/wait-with-timeout.js';
import type { ConnectAttempt } from './drivers/redis-driver.interface.js';

/** The shortest time that a socket gets to connect, in milliseconds. It is the default of ioredis. */
const MIN_CONNECT_TIMEOUT_MS = 10_000;

/**
 * Limits the time for opening connections. The timers of the client libraries are turned off, because they also count
 * the time in which this process did not run.
 *
 * A slow name lookup or TLS handshake needs a long timeout, but a failover needs a short one, because an attempt to
 * reach the failed server may hang. So the first attempt gets the long timeout, and while it is pending, a second
 * attempt runs beside it and is replaced after each `commandTimeoutMs`. The first result counts.
 */
export class RedisConnector {
  private isClosed = false;
  private hasConnected = false;
  /** How many attempts of each kind have hung since the last result, so that the next ones ask other servers. */
  private hungAttempts = { long: 0, short: 0 };
  /** For each pending `connect`, the function that rejects it. */
  private readonly pendingRejections = new Set<(reason: Error) => void>();
  private readonly connectTimeoutMs: number;

  /** @param clientConnectTimeoutMs The connect timeout of the application's client, if it has one. */
  constructor(
    private readonly timeouts: ResponseTimeouts,
    private readonly commandTimeoutMs: number,
    clientConnectTimeoutMs = 0,
  ) {
    // The login follows the connection of the socket, and gets the time of one more command.
    this.connectTimeoutMs = Math.max(clientConnectTimeoutMs, MIN_CONNECT_TIMEOUT_MS) + commandTimeoutMs;
  }

  /** Settles as the first attempt that settles, and aborts all attempts except a successful one. */
  connect<T>(startAttempt: (attempt: ConnectAttempt) => Promise<T>): Promise<T> {
    if (this.isClosed) return Promise.reject(createBackendClosedError('redis'));
    const { timeouts, connectTimeoutMs } = this;
    return new Promise((resolve, reject) => {
      const attempts: AbortController[] = [];
      const counts = { ...this.hungAttempts };
      let nextAttemptTimer: Timer | undefined;
      const finish = (winner?: AbortController): void => {
        this.hungAttempts = { long: 0, short: 0 };
        this.pendingRejections.delete(fail);
        timeouts.cancel(timeout);
        timeouts.cancel(nextAttemptTimer);
        for (const attempt of attempts.splice(0)) if (attempt !== winner) attempt.abort();
      };
      const fail = (reason: Error): void => {
        finish();
        reject(reason);
      };
      const addAttempt = (): void => {
        if (attempts.length === 2) attempts.pop()?.abort();
        const index = attempts.length === 0 ? counts.long++ : ++counts.short;
        const attempt = new AbortController();
        // Each client of the attempt listens to the signal, and an attempt may ask many nodes.
        setMaxListeners(0, attempt.signal);
        attempts.push(attempt);
        nextAttemptTimer = timeouts.start(this.commandTimeoutMs, false, addAttempt);
        startAttempt({ signal: attempt.signal, index }).then(
          (result) => {
            if (attempt.signal.aborted) return;
            this.hasConnected = true;
            finish(attempt);
            resolve(result);
          },
          (error: Error) => {
            if (!attempt.signal.aborted) fail(error);
          },
        );
      };
      const timeout = timeouts.start(connectTimeoutMs, false, () => {
        fail(createTimeoutError(connectTimeoutMs));
        this.hungAttempts = counts;
      });
      this.pendingRejections.add(fail);
      addAttempt();
    });
  }

  /**
   * Lets a request wait for the result of `connect`. The request gives up before its timeout, so that it is not sent
   * after its caller has timed out, and so that its retry can go to another server. The connection attempt continues.
   * Until the first connection, no lease is at stake, and a request waits for almost as long as the core does.
   *
   * @throws NotSentError if connecting fails or takes too long. A `LockError` is thrown unchanged.
   */
  waitBeforeSending<T>(connecting: Promise<T>): Promise<T> {
    const timeoutMs = this.hasConnected ? this.commandTimeoutMs : Math.max(this.commandTimeoutMs, CALL_TIMEOUT_MS);
    return waitWithTimeout(this.timeouts, timeoutMs * 0.9, connecting, () => {
      throw createTimeoutError(timeoutMs);
    }).catch((error: Error) => Promise.reject(toNotSentError(error)));
  }

  /** Aborts all attempts, and refuses new ones. */
  close(): void {
    this.isClosed = true;
    for (const reject of this.pendingRejections) reject(createBackendClosedError('redis'));
  }
}

function createTimeoutError(timeoutMs: number): Error {
  return new Error(`no connection to the server within ${timeoutMs} ms`);
}
