import { finished, type Readable, Transform, type Writable } from 'node:stream';
import { setImmediate } from 'node:timers';
import { getDestinations } from '../interop/node-stream.adapter.js';
import { ClientConnection, type HttpRequest } from './client-connection.js';

/** A stream that another one is piped to. An HTTP response has its request. */
type Destination = Writable & { readonly req?: HttpRequest };

/**
 * Destroys a stream when its last destination is destroyed, or is the response to a client that has left. `pipe` would
 * only pause the stream, which would then keep its lock forever. Some versions of Nest send a StreamableFile that way.
 *
 * @param source The stream that has the lock.
 * @param stream The stream to watch, which is `source` or a Transform through which it is piped.
 */
export function destroyWithDestination(source: Readable, stream = source): void {
  const { pipe } = stream;
  let destinationCount = 0;
  const destroyUnlessRead = (): void => {
    if (destinationCount === 0 && stream.listenerCount('readable') === 0 && source.readable) stream.destroy();
  };
  const watch = (destination: Destination): void => {
    if (destination instanceof Transform && !Object.hasOwn(destination, 'pipe'))
      destroyWithDestination(source, destination);
    destinationCount += 1;
    onUnpiped(stream, destination, (isGone) => {
      destinationCount -= 1;
      // A listener of the destination gets one turn to pipe the stream elsewhere.
      if (isGone) setImmediate(destroyUnlessRead);
    });
  };
  const watchingPipe = (destination: Destination, options?: { end?: boolean }): unknown => {
    const result = pipe.call(stream, destination, options);
    if (source.readable) watch(destination);
    return result;
  };
  Object.defineProperty(stream, 'pipe', { value: watchingPipe, configurable: true, writable: true });
  getDestinations(stream).forEach(watch);
}

/** Calls `listener` when a stream is no longer piped to a destination, and tells it whether the destination is gone. */
function onUnpiped(stream: Readable, destination: Destination, listener: (isGone: boolean) => void): void {
  const client = new ClientConnection(destination.req ?? {});
  const isGone = (): boolean => destination.destroyed || client.isClosed;
  const unpipe = (): void => void stream.unpipe(destination);
  if (isGone()) {
    unpipe();
    return listener(true);
  }
  // A response that waits behind another one on its connection has no `close` event.
  const stopWatchingClient = client.onDisconnect(unpipe);
  const stopWatching = (): void => {
    stopWatchingClient();
    stopWatchingEnd();
    destination.removeListener('unpipe', onUnpipe);
  };
  const onUnpipe = (unpiped: Readable): void => {
    if (unpiped !== stream) return;
    stopWatching();
    listener(isGone());
  };
  const stopWatchingEnd = finished(stream, { writable: false, error: false }, stopWatching);
  destination.on('unpipe', onUnpipe);
}
