export { NestLocksStore } from './store.js';
