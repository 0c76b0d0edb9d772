import { describe, expect } from '@jest/globals';
import { it } from '../../support/backends/test-redis.js';
import { COMMAND_TIMEOUT_MS } from '../../support/time/fake-timeouts.js';
import { until } from '../../support/time/until.js';
import { VirtualClock } from '../../support/time/virtual-clock.js';

// The tests in which a holder loses its connection are in test/fault-injection/redis.
describe('a half-open connection to Redis, which loses messages without an error', () => {
  it('for notifications alone: the client replaces it when it learns of a grant without a notification', async (redis) => {
    const proxy = await redis.proxy();
    const backendClock = new VirtualClock();
    const far = redis.manager({ via: proxy, backendClock, diagnostics: false, virtual: true });
    const first = await redis.manager().acquire('a');
    // After this, the client has ended all requests that it sends when it connects.
    await (await far.acquire('warm')).release();
    const waiting = far.acquire('a');
    await redis.time.waitForResponses();
    const { accepted } = proxy;
    proxy.toClient.blackHole();
    await first.release();
    await until('the notification is lost', () => proxy.toClient.droppedCount > 0);
    proxy.toClient.forward();
    // The client keeps the lock, because a client without claims does not connect again.
    const lock = await redis.time.advanceUntil(waiting);
    await backendClock.advance(COMMAND_TIMEOUT_MS);
    await until('the client has a new connection', () => proxy.accepted > accepted);
    expect(proxy.accepted).toBe(accepted + 1);
    await lock.release();
  });
});
