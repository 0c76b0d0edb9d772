import { expect } from '@jest/globals';
import { createClient } from 'redis';
import { it } from '../../support/backends/test-redis.js';

/** Counts the sockets of the whole process that keep it alive. So no other test may run beside the one below. */
const countSockets = (): number => process.getActiveResourcesInfo().filter((type) => type === 'TCPSocketWrap').length;

it('an idle connection of node-redis does not keep a script from exiting', async (redis) => {
  await redis.admin.ping();
  const before = countSockets();
  await redis.manager({ via: { client: createClient({ url: redis.server.url }) } }).run('a', () => undefined);
  expect(countSockets()).toBeLessThanOrEqual(before);
});
