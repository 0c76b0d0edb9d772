import { expect, it } from '@jest/globals';
import { LockService } from 'nestjs-locked';
import { StuckLocksService } from '../../../docs/snippets/troubleshooting/stuck-locks.service.js';
import { createRootModule } from '../../support/applications/create-root-module.js';
import { withApplication } from '../../support/repository/documentation.js';

it('docs/errors.md shows a service that passes a stuck lock to the next caller', async () => {
  await withApplication(createRootModule({ providers: [StuckLocksService] }), async (app) => {
    const locks = app.get(LockService);
    const stuck = await locks.acquire('order:7');
    await app.get(StuckLocksService).release('order:7');
    expect(await locks.run('order:7', () => stuck.held)).toBe(false);
  });
});
