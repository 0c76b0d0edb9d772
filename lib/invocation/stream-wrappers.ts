import { finished, Readable } from 'node:stream';
import { ReadableStream, TransformStream } from 'node:stream/web';
import { StreamableFile } from '@nestjs/common';
import { EMPTY, fromEvent, isObservable, map, NEVER, Observable, takeUntil } from 'rxjs';
import { type OpenRun, quietly } from './stream-scope.js';

type Step = IteratorResult<unknown, unknown>;
type Generator = AsyncGenerator<unknown, unknown, unknown>;

/** Returns whether the value takes time to read: an Observable, a StreamableFile, a stream, or another async iterable. */
export function isStream(value: unknown): boolean {
  return isObservable(value) || value instanceof StreamableFile || isAsyncIterable(value);
}

export function isAsyncIterable(value: unknown): value is AsyncIterable<unknown> {
  return typeof value === 'object' && value !== null && Symbol.asyncIterator in value;
}

/**
 * Returns the value, or one that is read in the same way. If it is a stream, it keeps the run open, and so the lock held,
 * until it has ended.
 */
export function streamWithin(run: OpenRun, value: unknown): unknown {
  return isObservable(value) ? observableWithin(run, value) : itemWithin(run, value);
}

/** Does the same for an item of an Observable. An Observable among them may have other members, so it stays as it is. */
function itemWithin(run: OpenRun, value: unknown): unknown {
  if (value instanceof StreamableFile || value instanceof Readable) {
    addReadable(run, value instanceof Readable ? value : value.getStream());
    return value;
  }
  if (value instanceof ReadableStream) return webStreamWithin(run, value);
  return isAsyncIterable(value) ? iterableWithin(run, value) : value;
}

/**
 * Returns an Observable with the same values. Each subscription keeps the run open until it completes, fails or is
 * unsubscribed. Completion and errors reach the subscriber after the release.
 */
function observableWithin(run: OpenRun, source: Observable<unknown>): Observable<unknown> {
  const letReaderBegin = run.awaitReader();
  const lost = run.lossSignal === undefined ? NEVER : fromEvent(run.lossSignal, 'abort');
  const held = source.pipe(
    takeUntil(lost),
    map((value) => itemWithin(run, value)),
  );
  return new Observable((subscriber) => {
    const end = letReaderBegin(() => run.addStream());
    const subscription = run.inside(() =>
      // The lock may have been granted just after the unsubscription. Then the source must not begin.
      (subscriber.closed ? EMPTY : held).subscribe({
        next: (value) => subscriber.next(value),
        error: (error: unknown) => void quietly(end).then(() => subscriber.error(error)),
        complete: () =>
          void end().then(
            () => subscriber.complete(),
            (loss: unknown) => subscriber.error(loss),
          ),
      }),
    );
    return () => {
      subscription.unsubscribe();
      void quietly(end);
    };
  });
}

function addReadable(run: OpenRun, stream: Readable): void {
  const end = run.addStream();
  const destroy = (): void => void stream.destroy(run.lossSignal?.reason as Error);
  // The method may have read the first bytes itself.
  const { readableDidRead } = stream;
  const isRead = (): boolean => {
    // For a HEAD request, Fastify lets a stream flow without a reader.
    if (stream.readableFlowing === true) return stream.listenerCount('data') > 0;
    return stream.readableFlowing === false || stream.readableDidRead !== readableDidRead;
  };
  const stopTimer = run.unlessRead((reason) => isRead() || stream.destroy(reason));
  run.lossSignal?.addEventListener('abort', destroy, { once: true });
  // `finished` also listens for errors. Otherwise the loss would end the process if nothing reads the stream.
  finished(stream, { writable: false }, () => {
    stopTimer();
    run.lossSignal?.removeEventListener('abort', destroy);
    void quietly(end);
  });
}

/** The pipe ends with the lock, although a reader may wait for the next chunk. */
function webStreamWithin(run: OpenRun, stream: ReadableStream): ReadableStream {
  const { lossSignal } = run;
  const source = stream.pipeThrough(new TransformStream(), lossSignal === undefined ? {} : { signal: lossSignal });
  return ReadableStream.from(iteratorWithin(run, source[Symbol.asyncIterator]()));
}

/** Returns an async iterable with the same items. It keeps the run open until its first iteration has ended. */
function iterableWithin(run: OpenRun, iterable: AsyncIterable<unknown>): AsyncIterable<unknown> {
  const held = isIterator(iterable) ? iteratorWithin(run, iterable) : iterationsWithin(run, iterable);
  // A proxy cannot replace the properties of a frozen object.
  if (Object.isFrozen(iterable)) return held;
  // A proxy keeps the other methods, such as `toArray` of a database cursor.
  const proxy: AsyncIterable<unknown> = new Proxy(iterable, {
    get(target, property) {
      if (Object.hasOwn(held, property)) return Reflect.get(held, property) as unknown;
      const value: unknown = Reflect.get(target, property, target);
      if (typeof value !== 'function') return value;
      return (...args: unknown[]) => {
        const result: unknown = run.inside(() => Reflect.apply(value, target, args));
        // Methods such as `limit` of a cursor return the cursor.
        if (result === target) return proxy;
        // The reader may go on after the end of this call.
        run.holdUntilSettled(result, (end) => run.unlessRead(end));
        return result;
      };
    },
  });
  return proxy;
}

/** Returns whether it is its own iterator, as generators and `events.on` are. Some readers only call its `next`. */
function isIterator(iterable: AsyncIterable<unknown>): iterable is AsyncIterableIterator<unknown> {
  return 'next' in iterable && iterable[Symbol.asyncIterator]() === iterable;
}

function iterationsWithin(run: OpenRun, iterable: AsyncIterable<unknown>): AsyncIterable<unknown> {
  const letReaderBegin = run.awaitReader();
  const iterate = (): Generator =>
    iteratorWithin(
      run,
      run.inside(() => iterable[Symbol.asyncIterator]()),
    );
  return { [Symbol.asyncIterator]: () => letReaderBegin(iterate) };
}

function iteratorWithin(run: OpenRun, source: AsyncIterator<unknown, unknown, unknown>): Generator {
  const end = run.addStream();
  const stopSource = (): Promise<void> => quietly(async () => void (await run.inside(() => source.return?.())));
  const stopTimer = run.unlessRead(() => {
    void quietly(end);
    void stopSource();
  });
  // A source that is not a generator may work on several steps at once. The stream ends with the last of them.
  let running = 0;
  let over = false;

  const step = async (ask: () => Step | Promise<Step>): Promise<Step> => {
    stopTimer();
    if (over) return { done: true, value: undefined };
    running += 1;
    let failed = false;
    try {
      run.assertOpen();
      const result = await run.inside(ask);
      if (result.done) over = true;
      else run.assertOpen();
      return result;
    } catch (error) {
      over = failed = true;
      // The lock may be lost. If the source itself threw, it has ended and ignores this.
      await stopSource();
      throw error;
    } finally {
      running -= 1;
      if (over && running === 0) await (failed ? quietly(end) : end());
    }
  };

  return {
    next: (...sent) => step(() => source.next(...sent)),
    return: (value) => step(async () => source.return?.(await value) ?? { done: true, value }),
    throw: (error) => step(() => source.throw?.(error) ?? Promise.reject(error)),
    [Symbol.asyncIterator]() {
      return this;
    },
    async [Symbol.asyncDispose]() {
      await this.return(undefined);
    },
  };
}
