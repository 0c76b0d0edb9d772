import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { type LockErrorResponse, type LockModuleOptions, LockService } from 'nestjs-locked';
import { LockNotAcquiredError } from 'nestjs-locked';
import { LogCollector, until } from '../../support/applications/apps.js';
import { type RedisServer, startRedisServer } from '../../support/servers/redis-server.js';
import { entriesWithRedis } from '../../support/suites/entry-points/entries/with-redis.js';
import { entriesWithoutServer } from '../../support/suites/entry-points/entries/without-server.js';
import { Variant } from '../../support/suites/entry-points/variant.js';
import { KEY, Workload } from '../../support/suites/entry-points/workload.js';

const entries = { ...entriesWithoutServer, ...entriesWithRedis };
type EntryPointName = keyof typeof entries;
const entryPoints = Object.keys(entries) as EntryPointName[];

let redis: RedisServer | undefined;

beforeAll(async () => {
  redis = await startRedisServer();
});

afterAll(() => redis?.stop());

/** Outcomes without a rendered answer. With `nothing`, the error is logged. Server-sent events have their own tests. */
type Otherwise = 'the error itself' | 'nothing' | 'an event in a response that has begun';

/** Expected answer of each entry point, in the format of its transport. */
const answers: Record<EntryPointName, ((answer: LockErrorResponse) => unknown) | Otherwise> = {
  'HTTP on Express': http,
  'HTTP on Fastify': http,
  'server-sent events on Express': 'an event in a response that has begun',
  'server-sent events on Fastify': 'an event in a response that has begun',
  'streamed file on Express': http,
  'streamed file on Fastify': http,
  'GraphQL query': graphql('handle'),
  'GraphQL mutation': graphql('handle'),
  'GraphQL field': graphql('shelf', 'handle'),
  'message over TCP': (answer) => ({ error: report(answer) }),
  'event over TCP': 'nothing',
  'message over Redis': (answer) => ({ error: report(answer) }),
  'event over Redis': 'nothing',
  'gateway on ws': exception,
  'gateway on socket.io': exception,
  '@Cron': 'nothing',
  '@Interval': 'nothing',
  '@Timeout': 'nothing',
  'BullMQ processor': () => ({ error: expect.objectContaining({ message: expect.stringContaining(LOGGED) }) }),
  'CQRS command handler': 'the error itself',
  'CQRS query handler': 'the error itself',
  'CQRS event handler': 'nothing',
  'standalone application': 'the error itself',
};

const LOGGED = 'Could not acquire lock';

function http({ status, code, message, retryAfterSeconds, details }: LockErrorResponse): unknown {
  const body = JSON.stringify({ statusCode: status, message, code, ...details });
  return { status, type: 'application/json; charset=utf-8', retryAfter: String(retryAfterSeconds), body };
}

function graphql(...path: string[]): (answer: LockErrorResponse) => unknown {
  return ({ code, message, retryAfterSeconds, details }) => {
    const locations = expect.any(Array) as unknown;
    const extensions = { code, retryAfterSeconds, ...details };
    return { status: 200, body: { errors: [{ message, locations, path, extensions }], data: null } };
  };
}

function report({ code, message, retryAfterSeconds, details }: LockErrorResponse): object {
  return { status: 'error', code, message, retryAfterSeconds, ...details };
}

function exception(answer: LockErrorResponse): unknown {
  const cause = { pattern: 'work', data: { item: 7, by: 'friend' } };
  return { event: 'exception', data: { cause, ...report(answer) } };
}

const busy: LockErrorResponse = {
  status: 423,
  code: 'LOCK_NOT_ACQUIRED',
  message: 'This resource is locked by another request. Try again later.',
  retryAfterSeconds: 1,
};

const other: LockErrorResponse = {
  status: 409,
  code: 'MINE',
  message: 'mine',
  retryAfterSeconds: 7,
  details: { ahead: 1, nested: { also: null } },
};

for (const name of entryPoints.filter((each) => answers[each] !== 'an event in a response that has begun')) {
  describe(name, () => {
    it('reports that the key is locked', async () => {
      await expectAnswer(name, { waitMs: 0 }, busy);
    });

    if (typeof answers[name] !== 'function' || name === 'BullMQ processor') return;

    it('reports the answer of errorResponseFactory', async () => {
      await expectAnswer(name, { waitMs: 0, errorResponseFactory: () => other }, other);
    });
  });
}

/** Calls the method while another caller holds its lock. */
async function expectAnswer(name: EntryPointName, locks: LockModuleOptions, answer: LockErrorResponse): Promise<void> {
  const entryPoint = entries[name];
  const [workload, log] = [new Workload(entryPoint.failure?.()), new LogCollector()];
  const hasLogged = (): boolean => String([...log.errors, ...log.warnings]).includes(LOGGED);
  // A scheduled job may have its first run before this test acquires the lock. That run must end.
  workload.open();
  const door = await entryPoint.open(new Variant('singleton', 'above'), {
    workload,
    log,
    redis: redis?.url ?? '',
    locks,
  });
  try {
    await door.app.get(LockService).acquire(KEY, { waitMs: 120_000 });
    const visits = workload.entryCount;
    const got = await door.call();
    const expected = answers[name];
    if (typeof expected === 'function') expect(got).toEqual(expected(answer));
    else if (expected === 'the error itself') expect(got).toEqual({ error: expect.any(LockNotAcquiredError) });
    // Without a caller to answer, the error is logged.
    else await until(hasLogged);
    expect(workload.entryCount).toBe(visits);
  } finally {
    await door.close();
  }
}
