// A store of `@nestjs/locks` in a process of its own. Each message is a call, and is answered in order.
import { NestLocksStore } from 'nestjs-locked/nestjs-locks';
import { type BackendAddress, openBackend } from '../../../support/backends/backend-address.js';

const store = new NestLocksStore(await openBackend(JSON.parse(process.argv[2]!) as BackendAddress, 5_000));
let lastResponse: Promise<unknown> = Promise.resolve();
process.on('message', ([method, ...args]: ['acquire', string, string, number]) => {
  const response = store[method](...args).catch(String);
  lastResponse = lastResponse.then(async () => process.send!(await response));
});
console.log('ready');
