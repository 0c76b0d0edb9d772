export { NestLocksStore } from '../features/integrations/nestjs-locks/nest-locks.store.js';
