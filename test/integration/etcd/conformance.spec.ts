import { afterAll, beforeAll, describe, it } from '@jest/globals';
import { EtcdBackend } from '../../../lib/backends/etcd/index.js';
import { describeBackendConformance } from '../../../lib/testing/conformance/index.js';
import { getConformanceProcessArgs } from '../../support/conformance-process-args.js';
import { type EtcdServer, startEtcd } from '../../support/etcd-server.js';
import { ONE_MODE } from '../../support/suites/one-mode.js';

describe('etcd', () => {
  let server: EtcdServer;
  beforeAll(async () => {
    server = await startEtcd();
  });
  afterAll(() => server.stop());

  describeBackendConformance(
    {
      name: 'compare-and-swap on etcd',
      connect: ({ commandTimeoutMs }) => new EtcdBackend({ url: server.url, commandTimeoutMs }),
      getChildProcessArgs: () => getConformanceProcessArgs({ kind: 'etcd', ports: [server.port] }),
      // A reservation that no process observes ends with its etcd lease, which lasts twice as long, or at least 3 s.
      maxReservationDelayMs: 10_000,
      countLeftovers: async () => {
        const everything = { key: 'AA==', range_end: 'AA==', count_only: true };
        const { count = 0 } = await server.request<{ count?: string }>('/v3/kv/range', everything);
        return Number(count);
      },
    },
    { it: it.concurrent, only: ONE_MODE },
  );
});
