import { describeLongSimulation } from './describe-simulation.js';
import { casFamily } from './families/cas.family.js';

describeLongSimulation(casFamily());
