import { AsyncResource } from 'node:async_hooks';
import { LockLostError } from '../errors/lock-lost.error.js';
import type { Lock } from '../core/lock.interface.js';

/** How long the lock of a result is held if no reader begins, in milliseconds. */
const UNREAD_MS = 10_000;

/**
 * Keeps a lock held after the locked method has returned, until the streams in its result have ended. "Stream" stands
 * for everything that takes time to read: an Observable, an async iterable, a stream of Node or of the web.
 *
 * The run is open while it has streams. When the last one has ended, it is over, and no stream can be added.
 */
export class OpenRun {
  /** Resolves when the lock may be released. The body of the run returns this promise. */
  readonly over: Promise<void>;
  private finish = (): void => undefined;
  private streams = 0;
  private isOver = false;
  /** Remembers the call chain that holds the lock. Otherwise a stream would run in the call chain of its reader. */
  private readonly callChain = new AsyncResource('nestjs-locked');

  constructor(
    private readonly lock: Lock,
    private readonly released: () => Promise<unknown>,
    /** Aborts when the lock is lost. undefined: a loss does not end the streams. */
    readonly lossSignal: AbortSignal | undefined,
  ) {
    this.over = new Promise((resolve) => (this.finish = resolve));
    // Otherwise a stream without a reader would keep the run open for ever.
    lossSignal?.addEventListener('abort', this.finish, { once: true });
  }

  /** Runs a step of a stream in the call chain that holds the lock. */
  inside<T>(step: () => T): T {
    return this.callChain.runInAsyncScope(step);
  }

  /**
   * Adds a stream. It keeps the run open until the returned function is called. After the last stream, that function
   * resolves when the lock has been released, and rejects with LockLostError if the lock was lost.
   *
   * @throws LockLostError as `assertOpen` does.
   */
  addStream(): () => Promise<void> {
    this.assertOpen();
    this.streams += 1;
    let ended: Promise<void> | undefined;
    return () => (ended ??= this.streamEnded());
  }

  /**
   * Calls `giveUp` after ten seconds, unless the returned function is called before. Streams need it: if the client has
   * disconnected, its result is never read, and the lock would be held for ever.
   */
  unlessRead(giveUp: (reason: LockLostError) => void): () => void {
    const timer = setTimeout(() => giveUp(new LockLostError(this.lock.key, 'released')), UNREAD_MS).unref();
    return () => clearTimeout(timer);
  }

  /**
   * Keeps the run open until the first reader begins, for ten seconds at most. The returned function lets a reader begin:
   * it returns the result of `begin`, which adds the stream of the reader.
   */
  awaitReader(): <T>(begin: () => T) => T {
    const end = this.addStream();
    const stopTimer = this.unlessRead(() => void quietly(end));
    return (begin) => {
      stopTimer();
      try {
        return begin();
      } finally {
        void quietly(end);
      }
    };
  }

  /**
   * If the value is a promise, keeps the run open until it has settled, although its caller may no longer wait for it. Then
   * calls `settled` with the function that ends this.
   */
  holdUntilSettled(work: unknown, settled = (end: () => void): void => end()): void {
    if (!(work instanceof Promise) || this.isOver || this.lossSignal?.aborted === true) return;
    const end = this.addStream();
    const afterwards = (): void => settled(() => void quietly(end));
    work.then(afterwards, afterwards);
  }

  /** @throws LockLostError if the run is over, or if the lock was lost and a loss ends the streams. */
  assertOpen(): void {
    if (this.isOver) throw new LockLostError(this.lock.key, 'released');
    // Not `lock.held`, which is false while a jump of the clock leaves the lock in doubt.
    this.lossSignal?.throwIfAborted();
  }

  private async streamEnded(): Promise<void> {
    this.streams -= 1;
    if (this.streams > 0) return;
    this.isOver = true;
    this.finish();
    await this.released();
  }
}

/** Ends a stream and ignores a loss of the lock, because the reader is gone or gets another error. */
export async function quietly(end: () => Promise<void>): Promise<void> {
  await end().catch(() => undefined);
}
