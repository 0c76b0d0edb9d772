import { Readable } from 'node:stream';
import { type LockContext, lockContextStorage } from '../core/handles/lock-context.js';
import { type Wrap, wrapMethod } from '../interop/wrap-method.util.js';
import type { StreamScope } from './stream-scope.js';

/** The methods that Node.js documents for the implementers of streams. */
const PRODUCER_METHODS = ['_read', '_transform', '_flush', '_destroy'];
/** The events that a consumer listens to. Others, such as `drain` of a Transform, are for the producer. */
const CONSUMER_EVENTS: readonly unknown[] = ['data', 'readable', 'end', 'error', 'close'];

/** For each event of a stream, the context that has added the first listener since a locked method returned it. */
const listenerContexts = new WeakMap<Readable, Map<unknown, LockContext | undefined>>();

/**
 * Runs the code that produces the data of a Node.js stream under the lock of a scope, and its listeners under the locks
 * of the consumer. A stream is wrapped only for its innermost lock, whose context contains the others.
 */
export function bindReadable(scope: StreamScope, stream: Readable): void {
  if (listenerContexts.has(stream)) return listenerContexts.get(stream)?.clear();
  const contexts = new Map<unknown, LockContext | undefined>();
  listenerContexts.set(stream, contexts);
  stream.on('newListener', (event) => {
    if (!contexts.has(event)) contexts.set(event, lockContextStorage.getStore());
  });
  const bindToConsumer: Wrap = (emit) =>
    function (...args) {
      if (!CONSUMER_EVENTS.includes(args[0])) return emit.apply(this, args);
      return lockContextStorage.run(contexts.get(args[0]), () => emit.apply(this, args));
    };
  wrapMethod(stream, 'emit', 'context', bindToConsumer);

  // A stream with its own `destroy` reports by itself when it has stopped, and may leave a read pending forever.
  const reportsStop = stream['_destroy'] !== Readable.prototype['_destroy'];
  const bindToProducer: Wrap = (method) =>
    function (...args) {
      const result = lockContextStorage.run(scope.lockContext, () => method.apply(this, args));
      if (reportsStop || !(result instanceof Promise)) return result;
      scope.holdUntilSettled(result);
      // The scope has handled a rejection, which must still be reported.
      return result.then();
    };
  for (const name of PRODUCER_METHODS) wrapMethod(stream, name, 'context', bindToProducer);
}
