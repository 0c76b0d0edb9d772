import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { EtcdBackend } from '../../../lib/entries/etcd.js';
import { getConformanceProcessArgs } from '../conformance/conformance-process-args.js';
import { describeFullConformance } from '../conformance/describe-full-conformance.js';
import type { FullSelection } from '../conformance/full-fixture.interface.js';
import { type EtcdServer, startEtcd } from '../servers/etcd-server.js';

/** A reservation that no process observes ends with its etcd lease, which lasts twice as long, or at least 3 s. */
export const ETCD_RESERVATION_DELAY_MS = 10_000;

/** Runs the cases of a selection on etcd. */
export function describeEtcdConformance(selection: FullSelection): void {
  describe('etcd', () => {
    let server: EtcdServer;
    beforeAll(async () => {
      server = await startEtcd();
    });
    afterAll(() => server.stop());

    describeFullConformance(
      {
        name: 'compare-and-swap on etcd',
        connect: ({ commandTimeoutMs = 30_000 }) => new EtcdBackend({ url: server.url, commandTimeoutMs }),
        getChildProcessArgs: () => getConformanceProcessArgs({ kind: 'etcd', ports: [server.port] }),
        maxReservationDelayMs: ETCD_RESERVATION_DELAY_MS,
        countLeftovers: async () => {
          const everything = { key: 'AA==', range_end: 'AA==', count_only: true };
          const { count = 0 } = await server.request<{ count?: string }>('/v3/kv/range', everything);
          return Number(count);
        },
      },
      { it: it.concurrent, ...selection },
    );
  });
}
