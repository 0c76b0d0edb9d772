import { describe, expect, it } from '@jest/globals';
import { LockService } from 'nestjs-locked';
import { WalletsRepository } from '../../../docs/snippets/lock-modes/wallets.repository.js';
import { WalletsService } from '../../../docs/snippets/lock-modes/wallets.service.js';
import { createRootModule } from '../../support/create-root-module.js';
import { withApplication } from '../../support/documentation.js';

// The semaphore of the page is tested in test/compat/servers/samples/rate-limited-api.spec.ts.
describe('docs/lock-modes.md', () => {
  it('lets readers share the lock, and queues a new reader behind waiting writers', async () => {
    await withApplication(createRootModule({ providers: [WalletsService, WalletsRepository] }), async (app) => {
      const wallets = app.get(WalletsService);
      const reader = await app.get(LockService).acquire('wallet:ann', { mode: 'shared' });
      expect(await wallets.getBalance('ann')).toBe(0);
      const calls = Promise.all([wallets.deposit('ann', 5), wallets.deposit('ann', 5), wallets.getBalance('ann')]);
      await reader.release();
      expect(await calls).toEqual([undefined, undefined, 10]);
    });
  });
});
