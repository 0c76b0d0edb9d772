import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { MongoBackend } from '../../../lib/entries/mongodb.js';
import { getConformanceProcessArgs } from '../conformance/conformance-process-args.js';
import { describeFullConformance } from '../conformance/describe-full-conformance.js';
import type { FullSelection } from '../conformance/full-fixture.interface.js';
import { type MongoDbEndpoint, startMongoDb } from '../servers/mongodb-server.js';
import { startShardedCluster } from '../servers/mongodb-sharded-cluster.js';

const TOPOLOGIES = {
  'replica set': () => startMongoDb(),
  'standalone server': () => startMongoDb({ standalone: true }),
  'sharded cluster': () => startShardedCluster(2),
};

/** Runs the cases of a selection on MongoDB. */
export function describeMongoDbConformance(
  selection: FullSelection,
  topology: keyof typeof TOPOLOGIES = 'replica set',
): void {
  describe(`a MongoDB ${topology}`, () => {
    let server: MongoDbEndpoint;
    beforeAll(async () => void (server = await TOPOLOGIES[topology]()));
    afterAll(() => server.stop());

    describeFullConformance(
      {
        name: 'compare-and-swap on MongoDB',
        connect: ({ commandTimeoutMs = 30_000 }) => new MongoBackend({ url: server.url, commandTimeoutMs }),
        getChildProcessArgs: () => getConformanceProcessArgs({ kind: 'mongodb', ports: [server.port] }),
        // The four servers of a cluster share the cores, so a request can take longer than the default lease.
        ...(topology === 'sharded cluster' && { leaseMs: 2_000 }),
        // The server and the process keep up with 5,000 locks only if they have two cores to themselves.
        maxHeldLocks: 1_000,
        // Tombstones and placeholders have no value, and the server deletes them after a minute.
        countLeftovers: () =>
          server.client
            .db()
            .collection('nestjs_locked')
            .countDocuments({ value: { $exists: true } }),
        skip: topology === 'replica set' ? [] : [{ test: 'notifications', reason: 'the waiters poll' }],
      },
      { it: it.concurrent, ...selection },
    );
  });
}
