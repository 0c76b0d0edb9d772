import { once } from 'node:events';
import { LockManager } from '../../../lib/core/index.js';
import { type BackendAddress, openBackend } from '../../support/backends/backend-address.js';

// Opens several connections. The parent cuts them off, and waits for the end of this process.
const locks = new LockManager({ backend: await openBackend(JSON.parse(process.argv[2]!) as BackendAddress) });
/** Asks again after an error, because a busy server may accept a connection later than the client expects. */
const inspect = (): Promise<unknown> => locks.inspect('key').catch(inspect);
await Promise.all(Array.from({ length: 5 }, inspect));
process.send!('connected');
await once(process, 'message');
await inspect();
process.disconnect();
