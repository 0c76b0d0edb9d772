export { attachLockService } from './attach-lock-service.js';
export { TestingBackend } from './testing.backend.js';
export { NoopLockService } from './noop-lock.service.js';
