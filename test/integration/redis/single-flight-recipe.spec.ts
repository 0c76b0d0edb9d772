import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it, jest } from '@jest/globals';
import { ConfigService } from '@nestjs/config';
import { LockService } from 'nestjs-locked';
import { AppModule } from '../../../docs/snippets/single-flight/app.module.js';
import { RefreshTokensRepository } from '../../../docs/snippets/single-flight/refresh-tokens.repository.js';
import { SingleFlightService } from '../../../docs/snippets/single-flight/single-flight.service.js';
import { TokensService } from '../../../docs/snippets/single-flight/tokens.service.js';
import { HttpProvider } from '../../support/applications/http-provider.js';
import { Replicas } from '../../support/applications/replicas.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { until } from '../../support/time/until.js';

const CALLERS = 40;
const FAILURE = [502, expect.objectContaining({ message: 'The external service is unavailable' })];

describe('the recipe "Refreshing a token or filling a cache once"', () => {
  const provider = new HttpProvider();
  let redis: RedisServer;
  let replicas: Replicas;
  /** Replaces the timeout of the recipe, so that a test decides when the time is over. */
  let timeout: AbortController;
  let untilAllWait: () => Promise<unknown>;

  beforeAll(async () => {
    [redis] = await Promise.all([startRedisServer(), provider.start()]);
    Object.assign(process.env, {
      REDIS_URL: redis.url,
      RATES_URL: provider.url,
      OAUTH_TOKEN_URL: provider.url,
      OAUTH_CLIENT_ID: 'shop',
      OAUTH_CLIENT_SECRET: 'secret',
    });
    replicas = await Replicas.start(AppModule);
  });
  afterAll(async () => {
    await replicas?.stop();
    await Promise.all([redis?.stop(), provider.stop()]);
  });
  beforeEach(async () => {
    provider.requests.length = 0;
    await redis.admin.del('cache:rates');
    timeout = new AbortController();
    jest.spyOn(AbortSignal, 'timeout').mockReturnValue(timeout.signal);
    const spies = replicas.apps.map((app) => jest.spyOn(app.get(LockService), 'run'));
    untilAllWait = () =>
      until('all callers have requested the lock', () => spies.flatMap(({ mock }) => mock.calls).length >= CALLERS);
  });
  afterEach(() => void jest.restoreAllMocks());

  it('calls the provider once, and gives its result to all callers', async () => {
    provider.respond = () => untilAllWait().then(() => [200, { EUR: 2 }]);
    expect(await getRates(CALLERS)).toEqual(forAllCallers([200, { EUR: 2 }]));
    expect(provider.requests).toHaveLength(1);
  });

  it('calls a failing provider once, stores no detail of the failure, and retries when it has expired', async () => {
    provider.respond = () => untilAllWait().then(() => [500, { error: 'secret' }]);
    expect(await getRates(CALLERS)).toEqual(forAllCallers(FAILURE));
    expect(provider.requests).toHaveLength(1);
    expect(await redis.admin.get('cache:rates')).toBe('{"ok":false}');

    provider.respond = async () => [200, { EUR: 3 }];
    await expire('cache:rates', 10_000);
    expect(await getRates(1)).toEqual([[200, { EUR: 3 }]]);
    expect(provider.requests).toHaveLength(2);
  });

  it('calls a provider that hangs once, and gives the failure to all callers after the timeout', async () => {
    provider.respond = async () => {
      await untilAllWait();
      timeout.abort();
      return new Promise(() => undefined);
    };
    expect(await getRates(CALLERS)).toEqual(forAllCallers(FAILURE));
    expect(provider.requests).toHaveLength(1);
    expect(AbortSignal.timeout).toHaveBeenCalledWith(5_000);
  });

  it('sends each rotating refresh token once', async () => {
    const repository = new RefreshTokensRepository();
    await repository.save(7, 'refresh 0');
    provider.respond = async () => {
      await untilAllWait();
      const { length } = provider.requests;
      return [200, { access_token: `access ${length}`, refresh_token: `refresh ${length}`, expires_in: 3600 }];
    };
    const getTokens = (): Promise<string[]> =>
      replicas.callConcurrently(CALLERS, (app) =>
        new TokensService(app.get(SingleFlightService), repository, app.get(ConfigService)).getAccessToken(7),
      );

    expect(await getTokens()).toEqual(forAllCallers('access 1'));
    await expire('cache:access-token:7', 0.9 * 3_600_000);
    expect(await getTokens()).toEqual(forAllCallers('access 2'));
    const sent = provider.requests.map(({ body }) => new URLSearchParams(body).get('refresh_token'));
    expect(sent).toEqual(['refresh 0', 'refresh 1']);
  });

  it('caches an access token that has no lifetime', async () => {
    const repository = new RefreshTokensRepository();
    await repository.save(8, 'refresh');
    provider.respond = async () => [200, { access_token: 'access' }];
    const [app] = replicas.apps;
    const tokens = new TokensService(app.get(SingleFlightService), repository, app.get(ConfigService));
    expect(await tokens.getAccessToken(8)).toBe('access');
    await expire('cache:access-token:8', 0.9 * 60_000);
  });

  function getRates(count: number): Promise<unknown[]> {
    return replicas.callConcurrently(count, async (app) => {
      const response = await fetch(`${await app.getUrl()}/rates`);
      return [response.status, await response.json()];
    });
  }

  /** Expects a Redis key to expire within `ttlMs`, and lets it expire now. */
  async function expire(key: string, ttlMs: number): Promise<void> {
    const leftMs = await redis.admin.pttl(key);
    expect(leftMs).toBeGreaterThan(0);
    expect(leftMs).toBeLessThanOrEqual(ttlMs);
    await redis.admin.pexpire(key, 0);
  }
});

function forAllCallers(expected: unknown): unknown[] {
  return Array.from({ length: CALLERS }, () => expected);
}
