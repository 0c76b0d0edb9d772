export { attachLockService } from '../testing/attach-lock-service.js';
export { TestingBackend } from '../testing/testing.backend.js';
export { NoopLockService } from '../testing/noop-lock.service.js';
