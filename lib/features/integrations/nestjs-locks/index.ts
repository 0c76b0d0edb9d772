export { NestLocksStore } from './nest-locks.store.js';
