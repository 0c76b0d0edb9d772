import { type AddressInfo, type Server } from 'node:net';
import { inspect } from 'node:util';
import { afterAll, beforeAll, describe, expect, it } from '@jest/globals';
import { Controller, Get, UseFilters } from '@nestjs/common';
import { type ContextId, ContextIdFactory, type HostComponentInfo } from '@nestjs/core';
import { ClientTCP, MessagePattern, Transport } from '@nestjs/microservices';
import { lastValueFrom, timeout } from 'rxjs';
import { Locked, LockErrorFilter, LockModule, LockService } from 'nestjs-locked';
import { serve } from '../../support/apps.js';
import { type RedisServer, startRedisServer } from '../../support/redis-server.js';
import { Cell, type EntryPoint, type ScopeName } from './cell.js';
import { outcome } from './entries/application.js';
import { entries, entryPoints } from './entries/index.js';
import { observe, type Observation } from './observe.js';
import { KEY } from './workshop.js';

let redis: RedisServer | undefined;

beforeAll(async () => {
  redis = await startRedisServer();
  // All requests belong to one tenant, so its durable providers live as long as the application.
  const tenant = ContextIdFactory.create();
  ContextIdFactory.apply({
    attach: (contextId: ContextId) => ({
      resolve: (info: HostComponentInfo) => (info.isTreeDurable ? tenant : contextId),
      payload: { tenant: 'one' },
    }),
  });
});

afterAll(() => redis?.stop());

/** How many instances of the class two calls use. */
const WORKERS: Record<ScopeName, number> = { singleton: 1, REQUEST: 2, TRANSIENT: 2, durable: 1 };

/** Nest creates the instances for these as it does for another entry point, which is tested in all scopes. */
const SAME_SCOPES = /Fastify|streamed file|mutation|over Redis|socket\.io/;

for (const name of entryPoints) {
  const entryPoint: EntryPoint = entries[name];
  const { scopes = ['singleton', 'REQUEST', 'durable'], workers, shows = 'mine' } = entryPoint;
  (entryPoint.needsRedis ? describe : describe)(name, () => {
    describe.each(SAME_SCOPES.test(name) ? (['singleton'] as const) : scopes)('%s', (scope) => {
      let without: Observation;

      beforeAll(async () => {
        without = await observe(entryPoint, new Cell(scope, undefined), redis?.url ?? '');
      });

      it('runs two calls at once without @Locked', () => {
        expect(without.most).toBeGreaterThan(1);
        expect(without.sights).toEqual([undefined, undefined]);
        expect(without.workers).toBe(workers?.[scope] ?? WORKERS[scope]);
        expect(without.tag).toBe('kept');
        expect(inspect([without.answers, without.errors], { depth: 9 })).toContain(shows);
      });

      // The order of decorators does not depend on the scope.
      it.each(scope === 'singleton' ? (['above', 'below'] as const) : (['below'] as const))(
        'runs one call at a time with @Locked %s the other decorators, and changes nothing else',
        async (order) => {
          const locked = await observe(entryPoint, new Cell(scope, order), redis?.url ?? '');
          const sight = { key: KEY, fencingToken: expect.any(BigInt) as unknown, held: true, aborted: false };
          expect(locked).toEqual({ ...without, most: 1, sights: [sight, sight] });
          expect(locked.sights[1]!.fencingToken).toBeGreaterThan(locked.sights[0]!.fencingToken);
        },
      );
    });
  });
}

/** Nest calls `work` for HTTP requests and for messages. */
abstract class Handlers {
  @Get()
  @MessagePattern('work')
  @Locked('key', { waitMs: 0 })
  async work(): Promise<string> {
    return 'mine';
  }
}

@Controller()
class Plain extends Handlers {}

@Controller()
@UseFilters(LockErrorFilter)
class Filtered extends Handlers {}

const message = 'This resource is locked by another request. Try again later.';

it.each([
  { how: 'that inherits the global filters', controller: Plain, inheritAppConfig: true },
  { how: 'whose controller has the filter', controller: Filtered, inheritAppConfig: false },
])(
  'an HTTP application with a microservice $how reports a locked key in the format of each transport',
  async ({ controller, inheritAppConfig }) => {
    const get = await serve({ imports: [LockModule.forRoot()], controllers: [controller] });
    const options = { transport: Transport.TCP, options: { host: '127.0.0.1', port: 0 } } as const;
    const service = get.app.connectMicroservice(options, { inheritAppConfig });
    await get.app.startAllMicroservices();
    await get.app.get(LockService).acquire('key');
    const answer = await get('/');
    expect([answer.status, await answer.json()]).toEqual([423, { statusCode: 423, message, code: 'LOCK_UNAVAILABLE' }]);

    const { port } = service.unwrap<Server>().address() as AddressInfo;
    const client = new ClientTCP({ host: '127.0.0.1', port });
    const error = { status: 'error', code: 'LOCK_UNAVAILABLE', message, retryAfterSeconds: 1 };
    expect(await outcome(() => lastValueFrom(client.send<unknown>('work', {}).pipe(timeout(20_000))))).toEqual({
      error,
    });
    client.close();
  },
);
