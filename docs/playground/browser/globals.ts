// The global names of Node that the library uses. The bundler puts these in their place.

const turns: (() => void)[] = [];
const { port1, port2 } = new MessageChannel();
port1.addEventListener('message', () => turns.shift()!());
port1.start();

/** Runs `work` in a turn of its own. Browsers delay a `setTimeout` by 4 ms. */
export function setImmediate(work: () => void): void {
  turns.push(work);
  port2.postMessage(undefined);
}

export const process = {
  env: {},
  pid: 1,
  emitWarning: (warning: unknown): void => console.warn(warning),
  /** Runs the callbacks of promises in Node. A browser runs them between two turns, so `World.next` waits for that. */
  _tickCallback: (): void => undefined,
};

export const Buffer = {
  alloc: (bytes: number): Uint8Array => new Uint8Array(bytes),
  byteLength: (text: string): number => new TextEncoder().encode(text).length,
};
