import type { Reply, Request } from './worker.js';
import { measurements } from './measurements.js';

process.on('message', async ({ measurement, options }: Request) => {
  const measure = measurements[measurement] as (each: typeof options) => Promise<unknown>;
  const reply: Reply = await measure(options).then(
    (figures) => ({ figures }),
    // Not the whole error, because that of a command has its arguments, and they may be a password.
    (error: Error) => ({ error: error.stack ?? error.message }),
  );
  process.send!(reply);
});
// All locks and connections end with the process.
process.on('disconnect', () => process.exit());
