import { NestFactory } from '@nestjs/core';
import { type TicketSaleOptions, TicketSaleModule } from './ticket-sale.module.js';

export interface RunningSale {
  readonly urls: readonly string[];
  close(): Promise<void>;
}

/** Starts the application on a free port. */
export async function startSale(sale: TicketSaleOptions = {}): Promise<RunningSale> {
  const app = await NestFactory.create(TicketSaleModule.register(sale), {
    logger: ['error', 'warn'],
    // Browsers open spare connections, and without this option the server would wait for a first request on each.
    forceCloseConnections: true,
  });
  // Long, so that buyers can reuse the connection of their first request on a busy machine, too.
  app.getHttpServer().keepAliveTimeout = 60_000;
  await app.listen(0, '127.0.0.1');
  return { urls: [await app.getUrl()], close: () => app.close() };
}
