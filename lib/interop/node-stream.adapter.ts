/*
 * The private name of `node:stream` that this package relies on.
 *
 * | Name                   | Used for                                                                     |
 * | ---------------------- | ---------------------------------------------------------------------------- |
 * | `_readableState.pipes` | noticing a canceled download of a stream that was piped before its return    |
 */
import type { Readable, Writable } from 'node:stream';

/** Returns the streams that a stream is piped to. */
export function getDestinations(stream: Readable & { _readableState?: { pipes?: Writable[] | null } }): Writable[] {
  return [stream['_readableState']?.pipes ?? []].flat();
}
