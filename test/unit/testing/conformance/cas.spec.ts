import { CasBackend } from '../../../../lib/entries/backend.js';
import { MemoryStore } from '../../../support/backends/memory.store.js';
import { describeFullConformance } from '../../../support/conformance/describe-full-conformance.js';
import { countKeys } from '../../../support/conformance/memory.fixture.js';
import { WITHOUT_LOAD } from '../../../support/suites/selections.js';
import { IdleClock } from '../../../support/time/idle-clock.js';
import { createRepeatableRandom } from '../../../support/time/repeatable-random.js';

const clock = new IdleClock();
const random = createRepeatableRandom();
const store = new MemoryStore(() => clock.now());
// The cases of load run in real time, in test/stress/load.
describeFullConformance(
  {
    name: 'compare-and-swap in memory, in virtual time',
    connect: () => new CasBackend({ store }, { clock, random }),
    countLeftovers: () => countKeys({ list: () => store.list('') }),
    clock,
  },
  WITHOUT_LOAD,
);
