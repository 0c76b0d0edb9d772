import type { ServerResponse } from 'node:http';
import type { LockService } from 'nestjs-locked';

export function closeConnections(locks: LockService) {
  return (_request: unknown, response: ServerResponse, next: () => void) => {
    if (locks.isClosing) response.setHeader('Connection', 'close');
    next();
  };
}
