import type { Channel } from 'node:diagnostics_channel';
import { diag } from '@opentelemetry/api';

/**
 * Runs a listener and reports its error to `diag`, because a subscriber of a channel that throws would end the process.
 */
export function safely<T>(listener: () => T): T | undefined {
  try {
    return listener();
  } catch (error) {
    diag.error('nestjs-locked: telemetry of a lock failed', error);
    return undefined;
  }
}

/** Calls the listener safely with all messages of the channel, until `stopped` aborts. */
export function listen<Message>(
  source: Pick<Channel, 'subscribe' | 'unsubscribe'>,
  listener: (message: Message) => void,
  stopped: AbortSignal,
): void {
  const onMessage = (message: unknown): void => safely(() => listener(message as Message));
  source.subscribe(onMessage);
  stopped.addEventListener('abort', () => source.unsubscribe(onMessage));
}
