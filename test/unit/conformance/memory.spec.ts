import { injectRandomly, createRandomGenerator } from '../../../lib/testing/conformance/fault-plan.js';
import { FaultyBackend } from '../../../lib/testing/conformance/faulty.backend.js';
import { type BackendFixture, describeBackendConformance } from '../../../lib/testing/conformance/index.js';
import { MemoryBackend } from '../../../lib/backends/memory/index.js';
import { TestingBackend } from '../../../lib/testing/index.js';
import { countKeys, createMemoryFixture } from '../../support/memory.fixture.js';
import { IdleClock } from '../../support/idle-clock.js';
import { WITHOUT_LOAD } from '../../support/suites/selections.js';

// The cases of load run in real time, in test/stress/load/memory.spec.ts.
describeBackendConformance(createMemoryFixture('memory, in virtual time', { clock: new IdleClock() }), WITHOUT_LOAD);

describeBackendConformance(ofTesting(), WITHOUT_LOAD);

describeBackendConformance(behindFaults(), WITHOUT_LOAD);

function ofTesting(): BackendFixture {
  const clock = new IdleClock();
  const store = new TestingBackend({ clock });
  return {
    name: 'the backend of nestjs-locked/testing',
    connect: () => store,
    countLeftovers: () => countKeys(store),
    clock,
  };
}

/** Each client has faults of its own between itself and the store. The suite and the core both call through it. */
function behindFaults(): BackendFixture {
  const clock = new IdleClock();
  const store = new MemoryBackend({ clock, expires: true });
  const chance = createRandomGenerator(1);
  const rates = { fail: 0.05, loseReply: 0.05, duplicate: 0.05, delay: 0.2, drop: 0.3 };
  return {
    name: 'memory behind random faults',
    connect: () => new FaultyBackend(store, { plan: injectRandomly(chance() * 2 ** 32, rates), clock }),
    countLeftovers: () => countKeys(store),
    clock,
    mayReject: true,
    skip: [
      { test: 'notifications', reason: 'notifications are dropped' },
      {
        test: { name: 'a repeated release withdraws the claim once, and does not affect the next holder' },
        reason: 'a withdrawal is repeated if its reply is lost',
      },
    ],
  };
}
