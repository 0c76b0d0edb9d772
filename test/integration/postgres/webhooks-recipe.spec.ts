import { afterAll, beforeAll, beforeEach, describe, expect, it } from '@jest/globals';
import { Module } from '@nestjs/common';
import { LockModule, LockNotAcquiredError } from 'nestjs-locked';
import { MemoryBackend } from 'nestjs-locked/memory';
import { fenceTableSql } from 'nestjs-locked/transactions';
import { DataSource } from 'typeorm';
import { ProcessedEvent } from '../../../docs/snippets/webhooks/processed-event.entity.js';
import { Wallet } from '../../../docs/snippets/webhooks/wallet.entity.js';
import { type PaymentEvent, WebhooksService } from '../../../docs/snippets/webhooks/webhooks.service.js';
import { Replicas } from '../../support/applications/replicas.js';
import { FaultyNetwork } from '../../support/backends/test-cluster.js';
import { type PostgresServer, startPostgres } from '../../support/servers/postgres-server.js';
import { NonRetryableError, until } from '../../support/time/until.js';

describe('the recipe "Webhooks that arrive twice", with two replicas,', () => {
  let postgres: PostgresServer;
  let dataSource: DataSource;
  let replicas: Replicas;

  beforeAll(async () => {
    postgres = await startPostgres();
    const entities = [ProcessedEvent, Wallet];
    dataSource = await new DataSource({
      type: 'postgres',
      url: postgres.url,
      entities,
      synchronize: true,
    }).initialize();
    await dataSource.query(fenceTableSql('postgres'));
    const memory = new MemoryBackend();

    @Module({
      imports: [LockModule.forRootAsync({ useFactory: () => ({ backend: new FaultyNetwork(memory) }) })],
      providers: [WebhooksService, { provide: DataSource, useValue: dataSource }],
    })
    class AppModule {}

    replicas = await Replicas.start(AppModule);
  });
  beforeEach(() => dataSource.query('TRUNCATE wallet, processed_event'));
  afterAll(async () => {
    await replicas?.stop();
    await dataSource?.destroy();
    await postgres?.stop();
  });

  const readBalance = async (): Promise<number> =>
    (await dataSource.manager.findOneByOrFail(Wallet, { id: 7 })).balance;

  /** Delivers an event four times at once. As a provider does, it repeats a delivery that has timed out. */
  const deliver = (event: PaymentEvent): Promise<unknown> =>
    replicas.callConcurrently(4, (app) =>
      until('the delivery succeeds', async () => {
        try {
          await app.get(WebhooksService).handlePayment(event);
          return true;
        } catch (cause) {
          if (cause instanceof LockNotAcquiredError) return false;
          throw new NonRetryableError('The delivery has failed.', { cause });
        }
      }),
    );

  it('credits each event once', async () => {
    await dataSource.manager.insert(Wallet, { id: 7, balance: 0 });
    await Promise.all([1, 10, 100].map((amount) => deliver({ id: `event-${amount}`, walletId: 7, amount })));
    expect(await readBalance()).toBe(111);
  });

  it('credits an event whose first delivery has failed', async () => {
    const event = { id: 'event', walletId: 7, amount: 5 };
    await expect(replicas.apps[0].get(WebhooksService).handlePayment(event)).rejects.toThrow('Could not find');
    await dataSource.manager.insert(Wallet, { id: 7, balance: 0 });
    await deliver(event);
    expect(await readBalance()).toBe(5);
  });
});
