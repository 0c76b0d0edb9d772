import { expect, it, jest } from '@jest/globals';
import pg from 'pg';
import { CasBackend } from '../../../lib/backends/index.js';
import { prepareConcurrentRequests } from '../../support/backends/concurrent-requests.js';
import { openStore } from '../../support/backends/postgres-setup.js';
import { afterTest } from '../../support/backends/store-setup.js';

it('sends at most 0.2 statements for each of many concurrent HTTP requests', async () => {
  const requestCount = 64;
  const sendRequests = await prepareConcurrentRequests(new CasBackend({ store: openStore() }), requestCount);
  const query = jest.spyOn(pg.Client.prototype, 'query');
  afterTest(() => query.mockRestore());
  await sendRequests();
  expect(query.mock.calls.length).toBeGreaterThanOrEqual(2);
  expect(query.mock.calls.length).toBeLessThanOrEqual(0.2 * requestCount);
});
