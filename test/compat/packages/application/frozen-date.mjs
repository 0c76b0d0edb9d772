// node --import <this file>: stops the date until `mock.timers.setTime` moves it. Timers still run.
// It is loaded first, because the locks keep the Date that they find when they are imported.
import { mock } from 'node:test';

mock.timers.enable({ apis: ['Date'] });
