import { loadScript } from '../../../lib/backends/redis/scripts/calls.lua.js';
import { RedisBackend } from '../../../lib/entries/redis.js';
import { describeFullConformance } from '../../support/conformance/describe-full-conformance.js';
import { WITHOUT_LOAD } from '../../support/suites/selections.js';
import { IdleClock } from '../../support/time/idle-clock.js';
import { RedisConnections } from '../redis/redis-connections.js';
import { RedisServer } from '../redis/redis-server.js';

// Runs the suite that real Redis passes, so that the simulated server is known to behave like it.
const clock = new IdleClock();
const server = new RedisServer(() => clock.wall(), loadScript({ cluster: false }).text);
const nearBy = {
  open: true,
  request: async <T>(execute: () => Promise<T>): Promise<T> => execute(),
  deliver: (listener: () => void): void => queueMicrotask(listener),
};

// The cases of load need the real server, and run in test/stress/load.
describeFullConformance(
  {
    name: 'redis, simulated, in virtual time',
    connect: () =>
      new RedisBackend(
        { url: 'redis://simulated' },
        { clock, createTransport: (listeners) => new RedisConnections(server, clock, nearBy, listeners) },
      ),
    countLeftovers: () => server.keys().filter((key) => !key.endsWith('}:last')).length,
    clock,
  },
  WITHOUT_LOAD,
);
