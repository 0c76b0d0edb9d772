import { describeSimulation } from './describe-simulation.js';
import { createMemoryFamily } from './families/memory.family.js';

describeSimulation(createMemoryFamily());
