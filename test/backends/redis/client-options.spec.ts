import { describe, expect } from '@jest/globals';
import { Redis } from 'ioredis';
import { createClient, RESP_TYPES } from 'redis';
import { type RedisConnectionOptions } from '../../../lib/entries/redis.js';
import { it, untilWaiting } from '../../support/backends/test-redis.js';

const CLIENTS: Record<string, (url: string) => RedisConnectionOptions> = {
  'ioredis returns numbers as strings': (url) => ({
    client: new Redis(url, { lazyConnect: true, stringNumbers: true }),
  }),
  'node-redis returns strings as buffers': (url) => ({
    client: createClient({ url, commandOptions: { typeMapping: { [RESP_TYPES.BLOB_STRING]: Buffer } } }),
  }),
  'node-redis queues only one command': (url) => ({ client: createClient({ url, commandsQueueMaxLength: 1 }) }),
};

describe('a key is handed over, although the client of the application is set up so that', () => {
  for (const [name, connect] of Object.entries(CLIENTS)) {
    it(name, async (redis) => {
      const [other, locks] = [redis.manager(), redis.manager({ via: connect(redis.server.url), waitMs: 60_000 })];
      const first = await other.acquire('a');
      const waiting = locks.acquire('a');
      await untilWaiting(locks);
      await first.release();
      const second = await waiting;
      expect(second.fencingToken).toBeGreaterThan(first.fencingToken);
      expect(await second.release()).toBe(true);
    });
  }
});
