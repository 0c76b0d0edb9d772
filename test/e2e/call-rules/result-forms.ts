import { AsyncResource } from 'node:async_hooks';
import { Readable, Transform, type TransformCallback } from 'node:stream';
import { ReadableStream } from 'node:stream/web';
import { concatMap, defer, finalize, Observable, startWith, take } from 'rxjs';

/** The user's code in a locked method. Each of its two parts checks the rules. */
export interface Work {
  /** Runs the first part, and waits until the test has arranged the ending. Rejects if the method should throw. */
  begin(): Promise<void>;
  /** Runs the second part. */
  finish(): Promise<void>;
  /** Runs both parts. */
  run(): Promise<void>;
  /** Runs both parts in a nested call with `reentrant: true`. */
  runNested(): Promise<void>;
  /** Emits a value from the context of the test. */
  readonly trigger: Observable<void>;
}

/** A form in which a method returns its work. */
export interface ResultForm {
  /** The return type that the compiler records. */
  readonly returnType: Function;
  readonly method: (work: Work) => unknown;
  readonly isPromise?: boolean;
  /** Whether the consumer is busy with an item during the ending, so that no step of the method is pending. */
  readonly hasSlowConsumer?: boolean;
  /**
   * An exception that ADR 6 names:
   * - `hidden-promise`: after an unsubscription or a loss, the package cannot see that the work continues.
   * - `foreign-context`: the same, and the work runs in the async context of other code.
   * - `teardown`: the second part only starts under the lock, because RxJS awaits no teardown.
   * - `early-end`: the consumer learns of the end just before the release is confirmed.
   */
  readonly limit?: 'hidden-promise' | 'foreign-context' | 'teardown' | 'early-end';
}

async function* generate(work: Work): AsyncGenerator<string> {
  yield 'first';
  await work.run();
  yield 'last';
}

const observeWithTeardown = (work: Work) => defer(() => work.begin()).pipe(finalize(() => void work.finish()));

export const RESULT_FORMS: Readonly<Record<string, ResultForm>> = {
  'a promise': { returnType: Promise, isPromise: true, method: async (work) => work.run() },
  'a query that starts when it is awaited': {
    returnType: Object,
    isPromise: true,
    // oxlint-disable-next-line unicorn/no-thenable
    method: (work): PromiseLike<void> => ({ then: (...callbacks) => work.run().then(...callbacks) }),
  },
  'an Observable with a teardown': { returnType: Observable, limit: 'teardown', method: observeWithTeardown },
  'a promise of an Observable with a teardown': {
    returnType: Promise,
    limit: 'teardown',
    method: async (work) => observeWithTeardown(work),
  },
  'an Observable of a promise': {
    returnType: Observable,
    limit: 'hidden-promise',
    method: (work) => defer(() => work.run()).pipe(startWith('first')),
  },
  'an Observable of a reentrant call': {
    returnType: Observable,
    method: (work) => defer(() => work.runNested()).pipe(startWith('first')),
  },
  'an Observable of a Subject': {
    returnType: Observable,
    limit: 'foreign-context',
    method: (work) =>
      work.trigger.pipe(
        take(1),
        concatMap(() => work.run()),
      ),
  },
  'an Observable of a Subject, with a bound reentrant call': {
    returnType: Observable,
    method: (work) => work.trigger.pipe(take(1), concatMap(AsyncResource.bind(() => work.runNested()))),
  },
  'a generator': { returnType: Object, method: generate },
  'a suspended generator with a finally block': {
    returnType: Object,
    hasSlowConsumer: true,
    async *method(work) {
      const begun = work.begin();
      try {
        yield 'first';
      } finally {
        await begun.finally(() => work.finish());
      }
    },
  },
  'an iterable from a plain method': { returnType: Object, method: (work) => generate(work) },
  'a Node.js stream of a generator': {
    returnType: Promise,
    limit: 'early-end',
    method: async (work) => Readable.from(generate(work)),
  },
  'a Node.js stream with a header and an async read()': {
    returnType: Promise,
    limit: 'early-end',
    async method(work) {
      const read = (): unknown =>
        work.run().then(
          () => stream.push(null),
          (error: Error) => stream.destroy(error),
        );
      const stream = new Readable({ objectMode: true, read });
      stream.push('first');
      return stream;
    },
  },
  'a Node.js stream with an async transform()': {
    returnType: Promise,
    limit: 'early-end',
    async method(work) {
      const transform = (_chunk: unknown, _encoding: unknown, done: TransformCallback): unknown =>
        work.run().then(() => done(), done);
      const stream = new Transform({ transform });
      work.trigger.subscribe(() => stream.end('upload'));
      return stream;
    },
  },
  'a web stream': { returnType: Promise, method: async (work) => ReadableStream.from(generate(work)) },
};
