import { describe, expect, it, jest } from '@jest/globals';
import { LockService } from 'nestjs-locked';
import { describeLockError } from '../../../docs/snippets/errors/describe-lock-error.js';
import { advanceSeconds, freezeTime } from '../../support/applications/apps.js';
import { createRootModule } from '../../support/applications/create-root-module.js';
import { withApplication } from '../../support/repository/documentation.js';

describe('docs/errors.md', () => {
  it('recognizes each class of lock errors, and rethrows other errors', async () => {
    await withApplication(createRootModule(), async (app) => {
      const locks = app.get(LockService);
      const held = await locks.acquire('a');
      const busy = await locks.run('a', { waitMs: 1 }, () => 1).catch(describeLockError);
      expect(busy).toMatch(/^The lock is busy: 1 ahead after \d/);
      await held.release();

      // Only the callback moves the time, so the lock is not lost before the callback starts.
      freezeTime();
      try {
        const lost = await locks.run('a', { maxHoldMs: 1_000 }, () => advanceSeconds(1)).catch(describeLockError);
        expect(lost).toBe('The lock was lost: max-hold');
      } finally {
        jest.useRealTimers();
      }

      await app.close();
      expect(await locks.run('a', () => 1).catch(describeLockError)).toMatch(/^The backend failed: .*closed/);
      const own = new Error('of the callback');
      expect(() => describeLockError(own)).toThrow(own);
    });
  });
});
