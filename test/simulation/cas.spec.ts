import { describeSimulation } from './describe-simulation.js';
import { createCasFamily } from './families/cas.family.js';

describeSimulation(createCasFamily());
