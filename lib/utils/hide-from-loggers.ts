/** The symbol `inspect.custom` of `node:util`. It names the method that `console.log` and Nest's logger call. */
export const INSPECT: unique symbol = Symbol.for('nodejs.util.inspect.custom');

/**
 * Makes properties that lead to credentials non-enumerable. `toJSON` is not enough, because a logger such as winston
 * may copy the properties of a lock, and then follow them to the connections of its backend.
 */
export function hideFromLoggers(target: object, ...names: readonly string[]): void {
  for (const name of names) Object.defineProperty(target, name, { enumerable: false, writable: true });
}
