import { setTimeout as sleep } from 'node:timers/promises';
import { describe, expect } from '@jest/globals';
import { createClient } from 'redis';
import { it } from '../../support/backends/test-redis.js';

describe('a lock manager with a client of node-redis', () => {
  it('reports that the server does not answer, whichever request found out first', async (redis) => {
    const proxy = await redis.proxy();
    const client = createClient({ url: `redis://127.0.0.1:${proxy.port}` });
    // The manager repeats the first attempt until it succeeds. All later requests are meant to time out.
    const far = redis.manager({ via: { client }, commandTimeoutMs: 300 });
    await (await far.acquire('warm')).release();
    proxy.toServer.delay(Infinity);
    const reasons = await Promise.all(
      // The first requests are on one connection. The later ones begin while other connections are being opened.
      [0, 100, 350, 700, 1_000].map(async (afterMs) => {
        await sleep(afterMs);
        return far.tryAcquire(`after ${afterMs} ms`).catch(({ cause }) => (cause as Error).message);
      }),
    );
    for (const reason of reasons) expect(reason).toMatch(/^no (response|connection)/);
    proxy.toServer.forward();
  });
});
