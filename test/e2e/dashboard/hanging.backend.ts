import type { QueueEntry } from 'nestjs-locked/backend';
import { MemoryBackend } from 'nestjs-locked/memory';

/**
 * A backend in memory that does not answer `inspect` and `list` from `hang` until `resume`. Counts the calls of both.
 */
export class HangingBackend extends MemoryBackend {
  calls = { inspect: 0, list: 0 };
  private hanging: Promise<void> | undefined;
  private end: (error: Error | undefined) => void = () => undefined;

  hang(): void {
    this.hanging = new Promise((resolve, reject) => (this.end = (error) => (error ? reject(error) : resolve())));
  }

  /** Answers the pending requests, or rejects them with the error. */
  resume(error?: Error): void {
    this.hanging = undefined;
    this.end(error);
  }

  override async inspect(key: string): Promise<readonly QueueEntry[]> {
    this.calls.inspect += 1;
    await this.hanging;
    return super.inspect(key);
  }

  override async *list(options: { readonly prefix: string }): AsyncIterable<string> {
    this.calls.list += 1;
    await this.hanging;
    yield* super.list(options);
  }
}
