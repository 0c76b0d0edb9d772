import { MemoryBackend } from '../../../../lib/entries/memory.js';
import { TestingBackend } from '../../../../lib/entries/testing.js';
import { createRandomGenerator } from '../../../../lib/testing/conformance/create-random-generator.js';
import { describeFullConformance } from '../../../support/conformance/describe-full-conformance.js';
import { injectRandomly } from '../../../support/conformance/fault-plan.js';
import { FaultyBackend } from '../../../support/conformance/faulty.backend.js';
import type { FullFixture } from '../../../support/conformance/full-fixture.interface.js';
import { countKeys, createMemoryFixture } from '../../../support/conformance/memory.fixture.js';
import { WITHOUT_LOAD } from '../../../support/suites/selections.js';
import { IdleClock } from '../../../support/time/idle-clock.js';

// The cases of load run in real time, in test/stress/load/memory.spec.ts.
describeFullConformance(createMemoryFixture('memory, in virtual time', { clock: new IdleClock() }), WITHOUT_LOAD);

describeFullConformance(ofTesting(), WITHOUT_LOAD);

describeFullConformance(behindFaults(), WITHOUT_LOAD);

function ofTesting(): FullFixture {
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
function behindFaults(): FullFixture {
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
