import { expect, it } from '@jest/globals';
import { WalletsRepository } from '../../../docs/snippets/home/wallets.repository.js';
import { WalletsService } from '../../../docs/snippets/home/wallets.service.js';
import { createRootModule } from '../../support/applications/create-root-module.js';
import { withApplication } from '../../support/repository/documentation.js';

it('the service of docs/index.md loses none of 20 concurrent deposits', async () => {
  await withApplication(createRootModule({ providers: [WalletsService, WalletsRepository] }), async (app) => {
    await Promise.all(Array.from({ length: 20 }, () => app.get(WalletsService).deposit(7, 5)));
    expect(await app.get(WalletsRepository).getBalance(7)).toBe(100);
  });
});
