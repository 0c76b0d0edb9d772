import { describeLongSimulation } from './describe-simulation.js';
import { memoryFamily } from './families/memory.family.js';

describeLongSimulation(memoryFamily());
