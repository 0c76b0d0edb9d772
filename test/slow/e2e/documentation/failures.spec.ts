import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { describe, expect, it, jest } from '@jest/globals';
import { LockBackendError, LockLostError, LockNotAcquiredError, LockService } from 'nestjs-locked';
import { RedisBackend } from 'nestjs-locked/redis';
import { AnnouncementsService } from '../../../../docs/snippets/failures/announcements.service.js';
import { OptionalLockService } from '../../../../docs/snippets/failures/optional-lock.service.js';
import { createRootModule } from '../../../support/applications/create-root-module.js';
import { withApplication } from '../../../support/repository/documentation.js';

// The fencing tokens of the page are tested in test/backends/postgres/fenced-reads.spec.ts.
describe('docs/failures.md', () => {
  it('aborts a request with the signal of the lock when the lock is lost', async () => {
    const silent = createServer(() => undefined).listen(0, '127.0.0.1');
    try {
      await once(silent, 'listening');
      const { port } = silent.address() as AddressInfo;
      await withApplication(createRootModule({ providers: [AnnouncementsService] }), async (app) => {
        const announced = app.get(AnnouncementsService).announce(`http://127.0.0.1:${port}`);
        await once(silent, 'request');
        await Promise.all([expect(announced).rejects.toBeInstanceOf(LockLostError), app.close()]);
      });
    } finally {
      silent.close();
      silent.closeAllConnections();
    }
  });

  describe('running without the lock', () => {
    const providers = [OptionalLockService];

    it('runs the work once if the backend is down', async () => {
      const backend = new RedisBackend({ url: 'redis://127.0.0.1:1' });
      await withApplication(createRootModule({ providers }, { backend }), async (app) => {
        const work = jest.fn(async () => LockService.current());
        expect(await app.get(OptionalLockService).run('prices', work)).toBeUndefined();
        expect(work).toHaveBeenCalledTimes(1);
      });
    });

    it('runs the work under the lock if the backend is available', async () => {
      await withApplication(createRootModule({ providers }), async (app) => {
        const keys = await app.get(OptionalLockService).run('prices', async () => LockService.current()?.keys);
        expect(keys).toEqual(['prices']);
      });
    });

    it('does not repeat work that has thrown the error itself', async () => {
      await withApplication(createRootModule({ providers }), async (app) => {
        const error = new LockBackendError('rates', 'the backend is down');
        const work = jest.fn(() => Promise.reject(error));
        await expect(app.get(OptionalLockService).run('prices', work)).rejects.toBe(error);
        expect(work).toHaveBeenCalledTimes(1);
      });
    });

    it('does not run the work if the lock is busy', async () => {
      await withApplication(createRootModule({ providers }), async (app) => {
        await app.get(LockService).acquire('prices');
        const work = jest.fn(async () => undefined);
        await expect(app.get(OptionalLockService).run('prices', work)).rejects.toThrow(LockNotAcquiredError);
        expect(work).not.toHaveBeenCalled();
      });
    });
  });
});
