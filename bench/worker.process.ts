import { measurements } from './measurements.js';
import { serveRequests } from './subprocess.js';
import type { Request } from './worker.js';

serveRequests(({ measurement, options }: Request) => {
  const measure = measurements[measurement] as (each: typeof options) => Promise<unknown>;
  return measure(options);
});
