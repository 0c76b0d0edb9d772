import { once } from 'node:events';
import type { Server } from 'node:http';
import { type AddressInfo, connect, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect } from '@jest/globals';
import { Controller, Get, Param } from '@nestjs/common';
import { Locked, LockModule, LockService } from 'nestjs-locked';
import type { LockBackend } from 'nestjs-locked/backend';
import { startHttpApp, until } from '../applications/apps.js';

/** No lease or timeout expires, and no renewal is due while a test runs. */
const LONG_MS = 600_000;

@Controller('orders')
class OrdersController {
  @Get(':id')
  @Locked((id: string) => `order:${id}`, { backendTimeoutMs: LONG_MS })
  async ship(@Param('id') id: string): Promise<string> {
    return `shipped ${id}`;
  }
}

/**
 * Starts an application with a locked route, and opens `count` connections to it. Returns a function that sends one
 * request on each connection, each for another key, and waits for the responses.
 */
export async function prepareConcurrentRequests(backend: LockBackend, count: number): Promise<() => Promise<void>> {
  // Without diagnostics, the application writes no reports to the backend.
  const options = { backend, diagnostics: false, leaseMs: LONG_MS, waitMs: LONG_MS } as const;
  const { app } = await startHttpApp({ imports: [LockModule.forRoot(options)], controllers: [OrdersController] });
  await app.get(LockService).run('warm-up', { backendTimeoutMs: LONG_MS }, () => undefined);

  const server = app.getHttpServer() as Server;
  let acceptedCount = 0;
  server.on('connection', () => (acceptedCount += 1));
  const sockets = Array.from({ length: count }, () => connect((server.address() as AddressInfo).port, '127.0.0.1'));
  await Promise.all(sockets.map((socket) => once(socket, 'connect')));
  await until(() => acceptedCount === count);

  // The server runs in this process, so all requests are in its sockets before it reads the first one.
  return async () => void (await Promise.all(sockets.map(shipOrder)));
}

async function shipOrder(socket: Socket, id: number): Promise<void> {
  socket.write(`GET /orders/${id} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n`);
  expect(await text(socket)).toContain(`shipped ${id}`);
}
