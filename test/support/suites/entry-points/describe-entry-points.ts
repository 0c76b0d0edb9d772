import { inspect } from 'node:util';
import { beforeAll, describe, expect, it } from '@jest/globals';
import { type ContextId, ContextIdFactory, type HostComponentInfo } from '@nestjs/core';
import { Variant, type EntryPoint, type ScopeName } from './variant.js';
import { observe, type Observation } from './observe.js';
import { KEY } from './workload.js';

/** How many instances of the class two calls use. */
const WORKERS: Record<ScopeName, number> = { singleton: 1, REQUEST: 2, TRANSIENT: 2, durable: 1 };

/** Nest creates the instances for these as it does for another entry point, which is tested in all scopes. */
const SAME_SCOPES = /Fastify|streamed file|mutation|over Redis|socket\.io/;

/** Defines the tests of `@Locked` for these entry points. `getRedisUrl` is called when the tests run. */
export function describeEntryPoints(
  entries: Readonly<Record<string, EntryPoint>>,
  getRedisUrl = (): string => '',
): void {
  beforeAll(() => {
    // All requests belong to one tenant, so its durable providers live as long as the application.
    const tenant = ContextIdFactory.create();
    ContextIdFactory.apply({
      attach: (contextId: ContextId) => ({
        resolve: (info: HostComponentInfo) => (info.isTreeDurable ? tenant : contextId),
        payload: { tenant: 'one' },
      }),
    });
  });

  for (const [name, entryPoint] of Object.entries(entries)) {
    const { scopes = ['singleton', 'REQUEST', 'durable'], workers, shows = 'mine' } = entryPoint;
    describe(name, () => {
      describe.each(SAME_SCOPES.test(name) ? (['singleton'] as const) : scopes)('%s', (scope) => {
        let without: Observation;

        beforeAll(async () => {
          without = await observe(entryPoint, new Variant(scope, undefined), getRedisUrl());
        });

        it('runs two calls at once without @Locked', () => {
          expect(without.maxConcurrent).toBeGreaterThan(1);
          expect(without.snapshots).toStrictEqual([undefined, undefined]);
          expect(without.workers).toBe(workers?.[scope] ?? WORKERS[scope]);
          expect(without.tag).toBe('kept');
          expect(inspect([without.responses, without.errors], { depth: 9 })).toContain(shows);
        });

        // The order of decorators does not depend on the scope.
        it.each(scope === 'singleton' ? (['above', 'below'] as const) : (['below'] as const))(
          'runs one call at a time with @Locked %s the other decorators, and changes nothing else',
          async (order) => {
            const locked = await observe(entryPoint, new Variant(scope, order), getRedisUrl());
            const snapshot = { key: KEY, fencingToken: expect.any(BigInt) as unknown, held: true, aborted: false };
            expect(locked).toEqual({ ...without, maxConcurrent: 1, snapshots: [snapshot, snapshot] });
            expect(locked.snapshots[1]!.fencingToken).toBeGreaterThan(locked.snapshots[0]!.fencingToken);
          },
        );
      });
    });
  }
}
