import { CasBackend, MemoryStore } from '../../../lib/backends/index.js';
import { describeBackendConformance } from '../../../lib/testing/conformance/index.js';
import { IdleClock } from '../../support/idle-clock.js';
import { keysOf } from '../../support/memory.fixture.js';
import { createSeededRandom } from '../../support/seeded-random.js';

const clock = new IdleClock();
const random = createSeededRandom();
const store = new MemoryStore(() => clock.now());
describeBackendConformance({
  name: 'compare-and-swap in memory, in virtual time',
  connect: () => new CasBackend({ store }, { clock, random }),
  countLeftovers: () => keysOf({ list: () => store.list('') }),
  clock,
});
