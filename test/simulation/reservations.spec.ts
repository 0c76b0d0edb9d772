import { describeSimulation } from './describe-simulation.js';
import { families } from './families/index.js';

for (const family of families) if (family.reservations !== undefined) describeSimulation(family);
