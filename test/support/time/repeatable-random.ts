import { createRandomGenerator } from '../../../lib/testing/conformance/create-random-generator.js';
import { type Random, systemRandom } from '../../../lib/utils/clock.js';

/** Returns random numbers whose fractions are the same in each run, so that jitter cannot decide a test. */
export function createRepeatableRandom(seed = 1): Random {
  return { id: () => systemRandom.id(), fraction: createRandomGenerator(seed) };
}
