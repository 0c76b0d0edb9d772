// A replica that is killed in its locked method.
import { startRedisApplication } from './start-redis-application.js';

const [key, ...settings] = JSON.parse(process.argv[2]!) as [string, ...Parameters<typeof startRedisApplication>];
const { locks } = await startRedisApplication(...settings);
await locks.run(key, () => process.kill(process.pid, 'SIGKILL'));
