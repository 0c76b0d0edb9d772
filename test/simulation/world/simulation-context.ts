import { type History } from '../history.js';
import { type SeededRandom } from '../kernel/seeded-random.js';
import { type Simulation } from '../kernel/simulation.js';

/** Everything that the parts of a run share. The processes must not know it. */
export interface SimulationContext {
  readonly simulation: Simulation;
  readonly rng: SeededRandom;
  readonly history: History;
  /** Until then calls may fail. True time. */
  readonly faultyUntil: number;
  /** Factor for all durations. */
  readonly pace: number;
}
