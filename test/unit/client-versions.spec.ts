import { describe, expect, it } from '@jest/globals';
import { assertNodeApiSupported } from '../../lib/backends/sqlite/sqlite.driver.js';
import { LockConfigError } from '../../lib/core/index.js';
import { RedisBackend, type RedisBackendOptions } from '../../lib/entries/redis.js';
import { getMetricsApi } from '../../lib/features/integrations/opentelemetry/get-metrics-api.js';

// These tests use objects with the shape of an old version. test/compat/packages/peer-versions.spec.ts installs real ones.

function expectRefusal(create: () => unknown, advice: string): void {
  expect(create).toThrow(LockConfigError);
  expect(create).toThrow(advice);
}

function ignore(): void {}

describe('a version that is known not to work', () => {
  it('is refused if it is a client of redis 4', () => {
    const client = { connect: ignore, disconnect: ignore, duplicate: ignore, sendCommand: ignore };
    expectRefusal(() => new RedisBackend({ client } as unknown as RedisBackendOptions), 'Update redis to 5 or later');
  });

  it('is refused if it is a Cluster client of redis 5.0', () => {
    const client = { connect: ignore, destroy: ignore, duplicate: ignore, sendCommand: ignore, nodeClient: ignore };
    expectRefusal(
      () => new RedisBackend({ client } as unknown as RedisBackendOptions),
      'Update redis to 5.1.1 or later',
    );
  });

  it('is refused if it is better-sqlite3 13 on a Node without Node-API 10', () => {
    const [version12, version13] = [{ prototype: {} }, { prototype: { explain: ignore } }];
    expectRefusal(() => assertNodeApiSupported(version13, 9), 'npm install better-sqlite3@12');
    expect(() => assertNodeApiSupported(version13, 10)).not.toThrow();
    expect(() => assertNodeApiSupported(version12, 9)).not.toThrow();
  });

  it('is refused if it is @opentelemetry/api without metrics', () => {
    expectRefusal(() => getMetricsApi({}), 'Update it to 1.3 or later');
  });
});
