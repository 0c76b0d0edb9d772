import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { describe, expect, it } from '@jest/globals';
import { LockLostError } from 'nestjs-locked';
import { AnnouncementsService } from '../../../docs/snippets/failures/announcements.service.js';
import { createRootModule } from '../../support/create-root-module.js';
import { withApplication } from '../../support/documentation.js';

// The fencing tokens of the page are tested in test/integration/postgres/fenced-reads.spec.ts.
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
});
