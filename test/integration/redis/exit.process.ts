import { LockManager } from '../../../lib/index.js';
import { RedisBackend } from '../../../lib/backends/redis/index.js';

const backend = new RedisBackend({ url: process.argv[2]!, commandTimeoutMs: 30_000, onWarning: () => undefined });
const locks = new LockManager({ backend, leaseMs: 60_000 });
await locks.run('job', () => 'done');
// The release of the first lock and the attempt for the second one are in the same batch.
void locks.run('another job', () => 'never runs');
process.exit(0);
