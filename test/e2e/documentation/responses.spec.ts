import { describe, expect, it } from '@jest/globals';
import { Controller, Get } from '@nestjs/common';
import { Locked, LockService } from 'nestjs-locked';
import { createLockResponse } from '../../../docs/snippets/responses/create-lock-response.js';
import { createRootModule } from '../../support/applications/create-root-module.js';
import { withApplication } from '../../support/repository/documentation.js';

describe('the error responses of docs/errors.md', () => {
  it('responds with 409 if the lock is busy', async () => {
    @Controller()
    class BusyController {
      @Get()
      @Locked('a', { waitMs: 0 })
      async get(): Promise<void> {}
    }
    const module = createRootModule({ controllers: [BusyController] }, { errorResponseFactory: createLockResponse });
    await withApplication(module, async (app) => {
      await app.get(LockService).acquire('a');
      expect((await fetch(await app.getUrl())).status).toBe(409);
    });
  });
});
