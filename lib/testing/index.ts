export { giveLocks } from './attach-lock-service.js';
export { TestingBackend } from './testing.backend.js';
export { UnlockedLockService } from './noop-lock.service.js';
