import { type ChildProcess } from 'node:child_process';
import { type MessagePort } from 'node:worker_threads';

/** Messages to and from another process or thread. */
export interface Channel {
  /** Sends a message. It is lost if the other side has closed the channel. */
  send(message: object): void;
  onMessage(listener: (message: unknown) => void): void;
  /** Calls `listener` when either side has closed the channel. */
  onEnd(listener: () => void): void;
  close(): void;
}

/** Creates a channel from a process to its child, or from the child to its parent. */
export function createProcessChannel(other: ChildProcess | NodeJS.Process): Channel {
  return {
    send: (message) => void (other.connected && other.send!(message)),
    onMessage: (listener) => void other.on('message', listener),
    onEnd: (listener) => void other.once('disconnect', listener),
    close: () => void (other.connected && other.disconnect!()),
  };
}

/** Creates a channel between two threads. */
export function createThreadChannel(port: MessagePort): Channel {
  return {
    send: (message) => port.postMessage(message),
    onMessage: (listener) => void port.on('message', listener),
    onEnd: (listener) => void port.once('close', listener),
    close: () => port.close(),
  };
}
