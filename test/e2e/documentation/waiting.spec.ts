import { describe, expect, it } from '@jest/globals';
import { LockNotAcquiredError, LockService } from 'nestjs-locked';
import { OrdersRepository } from '../../../docs/snippets/waiting/orders.repository.js';
import { OrdersService } from '../../../docs/snippets/waiting/orders.service.js';
import { ReportsService } from '../../../docs/snippets/waiting/reports.service.js';
import { createRootModule } from '../../support/create-root-module.js';
import { withApplication } from '../../support/documentation.js';

describe('docs/waiting.md', () => {
  it('stops waiting after the waitMs of the method, and does not run the method', async () => {
    const module = createRootModule({ providers: [OrdersService, OrdersRepository] }, { waitMs: Infinity });
    await withApplication(module, async (app) => {
      await app.get(LockService).acquire('order:7');
      await expect(app.get(OrdersService).cancel('7')).rejects.toThrow(LockNotAcquiredError);
      await app.get(OrdersService).cancel('8');
      const orders = app.get(OrdersRepository);
      expect([await orders.getStatus('7'), await orders.getStatus('8')]).toEqual(['paid', 'canceled']);
    });
  });

  it('skips one of two concurrent reports', async () => {
    await withApplication(createRootModule({ providers: [ReportsService] }), async (app) => {
      const reports = app.get(ReportsService);
      expect(await Promise.all([reports.generate(), reports.generate()])).toEqual(['The report is ready', undefined]);
    });
  });
});
