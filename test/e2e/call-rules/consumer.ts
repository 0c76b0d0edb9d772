import { Readable } from 'node:stream';
import { ReadableStream } from 'node:stream/web';
import { isObservable, type Observable } from 'rxjs';
import { isAsyncIterable } from '../../../lib/invocation/wrap-stream.js';

/** Reads a result of any form to its end. */
export class Consumer {
  /** Gives up the innermost stream. */
  cancel = (): void => undefined;
  /** Whether the consumer has unsubscribed, and so learns of no end. */
  hasUnsubscribed = false;

  /**
   * @param onCode Called wherever the code of a consumer runs, with the name of that place.
   * @param itemHandled What the reader of an iterator waits for after each item.
   */
  constructor(
    private readonly onCode: (place: string) => void,
    private readonly itemHandled: Promise<void> | undefined,
  ) {}

  async read(result: unknown): Promise<void> {
    if (isObservable(result)) await this.subscribe(result);
    else if (result instanceof Readable) await this.listen(result);
    else if (result instanceof ReadableStream) await this.readWebStream(result);
    else if (result instanceof Promise) await this.read(await result);
    else if (isAsyncIterable(result)) await this.iterate(result[Symbol.asyncIterator]());
    this.onCode('the code after the result');
  }

  private async subscribe(source: Observable<unknown>): Promise<void> {
    // An interceptor emits the stream of its handler as a value.
    const streams: Promise<void>[] = [];
    const ended = new Promise<void>((resolve, reject) => {
      this.cancel = () => {
        this.hasUnsubscribed = true;
        subscription.unsubscribe();
        resolve();
      };
      const subscription = source.subscribe({
        next: (value) => {
          this.onCode('next() of the subscriber');
          streams.push(this.read(value));
        },
        error: (error) => (this.onCode('error() of the subscriber'), reject(error)),
        complete: () => (this.onCode('complete() of the subscriber'), resolve()),
      });
    });
    await ended.finally(() => Promise.all(streams));
  }

  private listen(stream: Readable): Promise<void> {
    this.cancel = () => void stream.destroy();
    for (const event of ['data', 'end', 'error', 'close']) stream.on(event, () => this.onCode(`a '${event}' listener`));
    return new Promise((resolve, reject) => stream.on('error', reject).on('close', resolve));
  }

  private readWebStream(stream: ReadableStream): Promise<void> {
    const reader = stream.getReader();
    return this.iterate({ next: () => reader.read(), return: () => reader.cancel() });
  }

  private async iterate(iterator: { next(): Promise<{ done?: boolean }>; return?(): unknown }): Promise<void> {
    let canceled: unknown;
    this.cancel = () => void (canceled = iterator.return?.());
    while (!(await iterator.next()).done) {
      this.onCode('the loop of the reader');
      await this.itemHandled;
    }
    await canceled;
  }
}
