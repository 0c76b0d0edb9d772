import { afterAll, beforeAll, expect, it } from '@jest/globals';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { useApplication, withVersion } from './use-application.js';

const run = useApplication(
  {
    ...withVersion('11.2.12', '@nestjs', ['common', 'core', 'platform-express']),
    ...withVersion('13.4.5', '@nestjs', ['apollo', 'graphql', 'mercurius']),
    '@apollo/server': '5.5.4',
    '@as-integrations/express5': '1.1.2',
    '@as-integrations/fastify': '3.1.0',
    '@keyv/valkey': '1.0.11',
    '@nestjs/cache-manager': '3.1.3',
    '@nestjs/cqrs': '11.0.3',
    '@nestjs/platform-fastify': '11.2.8',
    'cache-manager': '7.2.9',
    graphql: '16.15.0',
    keyv: '5.6.0',
    mercurius: '16.14.2',
  },
  ['shutdown-traffic.mjs'],
);

let redis: RedisServer;
beforeAll(async () => void (redis = await startRedisServer()));
afterAll(() => redis.stop());

it.each(['REST', 'Apollo on Express', 'Apollo on Fastify', 'Mercurius'])(
  'a shutdown of %s loses no event or write of a confirmed order, with and without the module',
  (api) => {
    const [control, result] = ['without', 'with'].map((variant) =>
      Object(run('shutdown-traffic.mjs', api, redis.url, variant)),
    );
    const nothingLost = { failed: [], lostEventCount: 0, lostWriteCount: 0 };
    expect(control).toEqual({ ...nothingLost, confirmedCount: 20 });
    expect(result).toEqual({ ...nothingLost, confirmedCount: 40 });
  },
);
