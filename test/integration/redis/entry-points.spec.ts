import { afterAll, beforeAll } from '@jest/globals';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { describeEntryPoints } from '../../support/suites/entry-points/describe-entry-points.js';
import { entriesWithRedis } from '../../support/suites/entry-points/entries/with-redis.js';

let redis: RedisServer | undefined;

beforeAll(async () => {
  redis = await startRedisServer();
});

afterAll(() => redis?.stop());

describeEntryPoints(entriesWithRedis, () => redis!.url);
