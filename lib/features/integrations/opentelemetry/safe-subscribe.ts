import type { Channel } from 'node:diagnostics_channel';
import { diag } from '@opentelemetry/api';

/**
 * Runs a listener. If the listener throws, the error is logged to the `diag` logger and not rethrown. An error thrown
 * by a subscriber of a diagnostics channel would crash the process.
 */
export function runSafely<T>(listener: () => T): T | undefined {
  try {
    return listener();
  } catch (error) {
    diag.error('nestjs-locked: telemetry of a lock failed', error);
    return undefined;
  }
}

/** Subscribes the listener to a diagnostics channel until `stopSignal` aborts. Errors of the listener are logged. */
export function safeSubscribe<Message>(
  channel: Pick<Channel, 'subscribe' | 'unsubscribe'>,
  listener: (message: Message) => void,
  stopSignal: AbortSignal,
): void {
  const onMessage = (message: unknown): void => runSafely(() => listener(message as Message));
  channel.subscribe(onMessage);
  stopSignal.addEventListener('abort', () => channel.unsubscribe(onMessage));
}
