import { LockManager } from '../../../lib/index.js';
import { RedisBackend } from '../../../lib/entries/redis.js';

const backend = new RedisBackend({ url: process.argv[2]!, commandTimeoutMs: 30_000, onWarning: () => undefined });
const locks = new LockManager({ backend, leaseMs: 60_000 });
await locks.run('job', { backendTimeoutMs: 30_000 }, () => 'done');
process.exit(0);
