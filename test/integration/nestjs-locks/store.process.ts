// A store of `@nestjs/locks` in a process of its own. Each message is a call, and is answered in order.
import { NestLocksStore } from 'nestjs-locked/nestjs-locks';
import { type Address, openBackend } from '../../support/backend-address.js';

const store = new NestLocksStore(await openBackend(JSON.parse(process.argv[2]!) as Address, 5_000));
let answered: Promise<unknown> = Promise.resolve();
process.on('message', ([method, ...args]: ['acquire', string, string, number]) => {
  const answer = store[method](...args).catch(String);
  answered = answered.then(async () => process.send!(await answer));
});
console.log('ready');
